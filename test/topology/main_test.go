package topology

import (
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
	"github.com/jackc/pgx/v5/pgxpool"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

const (
	waitTimeout = 90 * time.Second
	tick        = 20 * time.Millisecond
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}

func poolOn(t *testing.T, url string, mode pgx.QueryExecMode) *pgtest.DB {
	t.Helper()
	return pgtest.On(t, url+"&default_query_exec_mode="+strings.ReplaceAll(mode.String(), " ", "_"))
}

// cancelling lets a pool send cancel requests when a context ends.
func cancelling(pool *pgxpool.Config) {
	pool.ConnConfig.BuildContextWatcherHandler = func(conn *pgconn.PgConn) ctxwatch.Handler {
		return &pgconn.CancelRequestContextWatcherHandler{Conn: conn, DeadlineDelay: time.Second}
	}
}
