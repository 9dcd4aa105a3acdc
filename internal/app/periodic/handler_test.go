package periodic

import (
	"log/slog"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestTickOfAnAbsentJobWaitsForExactlyItsLastCatchUp(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	h := NewHandler(Config{Pool: db.Pool, Schema: db.Schema, Consumer: "jobs", Logger: slog.New(slog.DiscardHandler)})
	j := job(day, 0)
	handleAfter := func(absent time.Duration) error {
		return pgx.BeginFunc(t.Context(), db, func(tx pgx.Tx) error {
			_, err := tx.Exec(t.Context(), db.SQL("update %s.periodic_jobs set written_until = now() - $1::interval"), absent)
			require.NoError(t, err)
			return h.Handle(t.Context(), tx, &consumer.Message{Topic: j.Name})
		})
	}
	for _, catchUp := range []time.Duration{7 * day, time.Minute, 30 * day} {
		j.CatchUp = catchUp
		require.NoError(t, pgx.BeginFunc(t.Context(), db, func(tx pgx.Tx) error {
			return h.store.apply(t.Context(), tx, []plan{j.plan(midnight, midnight)})
		}))
		require.ErrorContains(t, handleAfter(catchUp), "the tick waits", catchUp)
		require.NoError(t, handleAfter(catchUp+time.Microsecond), catchUp)
	}
}
