package dispatch

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// A batch that does not know which keys wait for a retry would let their events overtake it.
//
// Guarantee: E3.
func TestFailedLookupOfBlockedKeysIsAnError(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	conn, err := db.Acquire(t.Context())
	require.NoError(t, err)
	defer conn.Release()
	q := shardQueue{store: newStore(Config{Pool: db.Pool, Schema: db.Schema}.withDefaults())}
	entries := []*entry{{Message: consumer.Message{Key: []byte("k")}, lane: 1}}
	require.NoError(t, q.markBlocked(t.Context(), conn, entries))
	db.Terminate(t, "pid = $1", conn.Conn().PgConn().PID())
	require.Error(t, q.markBlocked(t.Context(), conn, entries))
}

// Guarantee: E3.
func TestBatchEndsIfItsReadFails(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	cfg := Config{Pool: db.Pool, Schema: db.Schema}.withDefaults()
	r := relay{cfg: cfg, budget: pgtx.BudgetOf(cfg.Pool)}
	_, err := r.dispatchBatch(t.Context(), unreadableQueue{})
	require.ErrorIs(t, err, errRowsChanged)
}

type unreadableQueue struct{ queue }

func (unreadableQueue) take(context.Context, *pgxpool.Conn) ([]*entry, error) {
	return nil, errRowsChanged
}
