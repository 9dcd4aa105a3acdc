package sqlfile

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// Recorder is a pool that remembers its statements. It is for SQL that a function assembles just before
// sending it. It is safe for concurrent use.
type Recorder struct {
	*pgxpool.Pool

	mu   sync.Mutex
	sent []string
}

// NewRecorder returns a recorder with the settings of db, which is closed when the test ends.
func NewRecorder(t *testing.T, db *pgtest.DB) *Recorder {
	t.Helper()
	r := new(Recorder)
	cfg := db.Config()
	cfg.ConnConfig.DefaultQueryExecMode = pgx.QueryExecModeDescribeExec // a cached statement would be sent only once
	cfg.ConnConfig.AfterNetConnect = func(_ context.Context, _ *pgconn.Config, conn net.Conn) (net.Conn, error) {
		return recordedConn{conn, r}, nil
	}
	var err error
	r.Pool, err = pgxpool.NewWithConfig(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(r.Close)
	return r
}

// Last returns the latest statement that contains part, and fails the test if there is none.
func (r *Recorder) Last(t *testing.T, part string) string {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, sql := range slices.Backward(r.sent) {
		if strings.Contains(sql, part) {
			return sql
		}
	}
	t.Fatalf("no statement contains %q", part)
	return ""
}

func (r *Recorder) record(sql string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sent = append(r.sent, sql)
}

// recordedConn reads the statements from the protocol, because a tracer misses those that are sent with pgconn.
type recordedConn struct {
	net.Conn
	recorder *Recorder
}

// Write relies on pgconn to write whole messages. The startup message has no type, and begins with zero.
func (c recordedConn) Write(messages []byte) (int, error) {
	for rest := messages; len(rest) > 0 && rest[0] != 0; {
		end := 1 + binary.BigEndian.Uint32(rest[1:])
		kind, body := rest[0], rest[5:end]
		var query pgproto3.Query
		var parse pgproto3.Parse
		switch {
		case kind == 'Q' && query.Decode(body) == nil:
			c.recorder.record(query.String)
		case kind == 'P' && parse.Decode(body) == nil:
			c.recorder.record(parse.Query)
		}
		rest = rest[end:]
	}
	return c.Conn.Write(messages)
}
