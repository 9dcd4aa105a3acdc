package migrationtools

import (
	"context"
	"database/sql"
	"net/url"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/dev/testutil/servicetest"
)

// golang-migrate reads the next file ahead, and leaves that goroutine behind when a file fails.
func TestMain(m *testing.M) {
	registerOwnMigrations()
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/golang-migrate/migrate/v4.(*Migration).Buffer"))
}

func testContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// toolConnection returns the settings with which the guide connects a tool.
func toolConnection(t *testing.T, s *servicetest.Service) *pgx.ConnConfig {
	t.Helper()
	address, err := url.Parse(s.URL)
	require.NoError(t, err)
	query := address.Query()
	query.Set("lock_timeout", inGuide(t, "Add `lock_timeout=(\\w+)` to the URL"))
	address.RawQuery = query.Encode()
	config, err := pgx.ParseConfig(address.String())
	require.NoError(t, err)
	return config
}

func withSQL(database *pgx.ConnConfig, do func(*sql.DB) error) error {
	db := stdlib.OpenDB(*database)
	defer func() { _ = db.Close() }()
	return do(db)
}

func withConn(ctx context.Context, database *pgx.ConnConfig, do func(*pgx.Conn) error) error {
	conn, err := pgx.ConnectConfig(ctx, database)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return do(conn)
}
