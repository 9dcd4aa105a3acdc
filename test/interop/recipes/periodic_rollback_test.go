package recipes

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// The test follows "Removing a job" in docs/jobs.md.
func TestJobThatReturnsWithAShortCatchUpRepeatsNoNight(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	f := newFixture(t)
	f.exec(`insert into ackafter.periodic_jobs values ('billing-jobs', 'invoices', now() - interval '72 hours', '7 days')`)
	tonight := time.Now().Add(day / 2).Truncate(time.Second) // so that each deployment is between two ticks
	offset := tonight.Sub(tonight.Truncate(day))
	nightly := func(after time.Time) time.Time { return after.Add(-offset).Truncate(day).Add(day + offset) }

	for _, catchUp := range []time.Duration{time.Minute, 7 * day} {
		stop := f.start(1, func(app *ackafter.App) {
			app.Every(ackafter.Periodic{Name: "invoices", Consumer: "billing-jobs", Next: nightly, CatchUp: catchUp, Handler: consumer.JSON(recordTick)})
		})
		poll.Equal(t, "the jobs that have caught up", 1, func() int {
			return f.db.Int(t, `select count(*) from ackafter.periodic_jobs where catch_up = $1 and written_until > now() - interval '1 hour'`, catchUp)
		})
		f.drain()
		stop()
	}

	require.Empty(t, f.effects())
	require.Equal(t, 3, f.db.Int(t, `select cardinality(skipped) from ackafter.periodic_jobs`))
}
