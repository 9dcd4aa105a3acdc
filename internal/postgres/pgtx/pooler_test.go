package pgtx_test

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// A pooler without a free server connection accepts a client, and lets its statements wait.
func TestPoolerWarningGivesUpOnASilentPooler(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		config, err := pgx.ParseConfig("postgres://user@127.0.0.1/db?sslmode=disable")
		require.NoError(t, err)
		config.DialFunc = dialSilentPooler(t)
		conn, err := pgx.ConnectConfig(t.Context(), config)
		require.NoError(t, err)

		began := time.Now()
		require.Empty(t, pgtx.PoolerWarning(t.Context(), conn, false))
		require.Equal(t, 5*time.Second, time.Since(began))
		<-conn.PgConn().CleanupDone()
	})
}

func dialSilentPooler(t *testing.T) pgconn.DialFunc {
	return func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			defer func() { _ = server.Close() }()
			backend := pgproto3.NewBackend(server, server)
			startup, _ := backend.ReceiveStartupMessage()
			if _, isStartup := startup.(*pgproto3.StartupMessage); !isStartup { // a cancel request
				return
			}
			backend.Send(&pgproto3.AuthenticationOk{})
			backend.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
			assert.NoError(t, backend.Flush())
			_, _ = io.Copy(io.Discard, server)
		}()
		return client, nil
	}
}
