package store

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/stubinbox"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// slowSweep adds a delay on the server to the statement that unblocks messages.
type slowSweep struct{ delay time.Duration }

func (s slowSweep) TraceQueryStart(ctx context.Context, conn *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	if strings.Contains(data.SQL, "recursive heads") {
		_, _ = conn.Exec(ctx, "select pg_sleep($1)", s.delay.Seconds())
	}
	return ctx
}

func (slowSweep) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// A slow sweep must not run before every retry.
func TestSlowSweepLeavesTimeForRetries(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	cfg := db.Config().Copy()
	cfg.ConnConfig.Tracer = slowSweep{500 * time.Millisecond}
	pool, err := pgxpool.NewWithConfig(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	in, err := New(pool, Config{Schema: db.Schema})
	require.NoError(t, err)
	began := time.Now()
	require.NoError(t, in.RetrySession("billing", stubinbox.Poller{}).Retry(t.Context(), inboxlink.Limits{}, nil, nil).Err)
	require.Greater(t, in.stateOf("billing").sweeper.next.Sub(began), 3*sweepInterval)
}
