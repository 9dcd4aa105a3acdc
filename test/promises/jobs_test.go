//go:build unix

package promises

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
)

// ticking books the time of a tick every second.
func ticking(app *ackafter.App, _ settings) error {
	handle := func(ctx context.Context, tx pgx.Tx, tick ackafter.Tick) error {
		return book(ctx, tx, tick.At.Format(time.RFC3339))
	}
	app.Every(ackafter.Periodic{Name: "clock", Consumer: "jobs", Interval: time.Second, CatchUp: time.Hour, Handler: consumer.JSON(handle)})
	return nil
}

// Both replicas of a job are killed, and three ticks pass before two others start.
func TestOneEffectPerTick(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	first := f.start("ticking")
	second := f.start("ticking")
	f.ledger.awaitCount(2)

	first.Kill()
	second.Kill()
	f.db.MustExec(t, "select pg_sleep(3)") // the downtime
	f.start("ticking")
	f.start("ticking")
	f.ledger.await(time.Now().UTC().Add(time.Second).Format(time.RFC3339))

	ticks := f.ledger.entries()
	due, err := time.Parse(time.RFC3339, ticks[0])
	require.NoError(t, err)
	for _, tick := range ticks {
		require.Equal(t, due.Format(time.RFC3339), tick, "a tick is missing or repeated in %q", ticks)
		due = due.Add(time.Second)
	}
}
