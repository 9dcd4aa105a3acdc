package outbox_test

import (
	"bytes"
	"context"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/tables/outboxrow"
	"github.com/ackafter/ackafter/outbox"
)

// largeLane returns 13 MiB of events with one key.
func largeLane() []outbox.Event {
	events := lane("t", numbers(13)...)
	for i := range events {
		events[i].Body = bytes.Repeat([]byte("x"), 1<<20)
		events[i].Headers = nil // see laneHeader
	}
	return events
}

// lockCountingTx records how many advisory locks its transaction holds after each statement.
type lockCountingTx struct {
	pgx.Tx
	locks []int
}

func (tx *lockCountingTx) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	tag, err := tx.Tx.Exec(ctx, sql, args...)
	if err != nil {
		return tag, err
	}
	var n int
	err = tx.QueryRow(ctx, `select count(*) from pg_locks where locktype = 'advisory' and pid = pg_backend_pid()`).Scan(&n)
	tx.locks = append(tx.locks, n)
	return tag, err
}

func TestLargeWriteIsSentInPartsAfterAllLocks(t *testing.T) {
	s := newFixture(t)
	s.writer.LockKeys = true
	tx := &lockCountingTx{Tx: s.open()}
	require.NoError(t, s.writer.Write(t.Context(), tx, append(largeLane(), lane("other", "last")...)...))
	require.Equal(t, []int{2, 2, 2, 2}, tx.locks)
	require.NoError(t, tx.Commit(t.Context()))

	s.dispatch(outbox.Config{})
	published := ids(s.published())
	require.Len(t, published, 14)
	require.Equal(t, numbers(13), slices.DeleteFunc(published, func(id string) bool { return id == "last" }))
}

// Derived IDs are stored data, so they must not depend on the parts.
func TestLargeWriteOfAHandlerKeepsItsOrderAndIDs(t *testing.T) {
	s := newFixture(t)
	events := largeLane()
	var want []string
	for i := range events {
		events[i].ID = ""
		want = append(want, outboxrow.DerivedID("billing", "m", i+1))
	}
	s.handle(func(ctx context.Context, tx pgx.Tx, _ *consumer.Message) error {
		return s.writer.Write(ctx, tx, events...)
	}, "m")
	s.dispatch(outbox.Config{})
	require.Equal(t, want, ids(s.published()))
}
