package periodic

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const day = 24 * time.Hour

var midnight = time.Date(2027, 1, 13, 0, 0, 0, 0, time.UTC)

func job(interval, offset time.Duration) Job {
	next := func(t time.Time) time.Time { return t.Add(-offset).Truncate(interval).Add(interval + offset) }
	return Job{Name: "report", Next: next, CatchUp: 3 * day}
}

func at(hours ...time.Duration) (times []time.Time) {
	for _, n := range hours {
		times = append(times, midnight.Add(n*time.Hour))
	}
	return times
}

func TestTickIsStoredData(t *testing.T) {
	t.Parallel()
	e := job(day, 0).event("jobs", midnight)
	require.Equal(t, []string{"report-2027-01-13T00:00:00Z", "report", "report", "", `{"At":"2027-01-13T00:00:00Z"}`},
		[]string{e.ID, e.Topic, e.Key, e.Type, string(e.Body)})
}

func TestPassesAtAnyTimesWriteEachTickOnceInOrder(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	j := job(time.Second, 0)
	position, now, last := midnight, midnight, midnight
	for range 2000 {
		now = now.Add(time.Duration(random.Int64N(1 << random.IntN(41)))) // up to 18 minutes
		p := j.plan(position, now)
		require.LessOrEqual(t, len(p.ticks), 100)
		for _, tick := range p.ticks {
			require.Equal(t, time.Second, tick.Sub(last))
			last = tick
		}
		require.False(t, last.After(now))
		require.Equal(t, last.Add(time.Second), p.next)
		require.True(t, p.next.After(now) || len(p.ticks) == maxTicks)
		position = p.position
	}
}

func TestChangedCalendar(t *testing.T) {
	t.Parallel()
	six, seven := job(day, 6*time.Hour), job(day, 7*time.Hour)
	for name, c := range map[string]struct {
		replicas [][]Job // those that run in each half of a day
		want     []time.Time
	}{
		"moved later":       {[][]Job{{six}, {seven}, {seven}}, at(6, 24+7)},
		"moved earlier":     {[][]Job{{seven}, {six}, {six}}, at(7, 24+6)},
		"rolled back":       {[][]Job{{six}, {seven}, {six}}, at(6, 24+6)},
		"during downtime":   {[][]Job{{six}, nil, nil, {seven}}, at(6, 24+7)},
		"replicas disagree": {[][]Job{{six, seven}}, at(6, 7)},
	} {
		position, now := midnight, midnight
		var ticks []time.Time
		for _, replicas := range c.replicas {
			for range 12 * time.Hour / maxDelay {
				now = now.Add(maxDelay)
				for _, j := range replicas {
					p := j.plan(position, now)
					ticks = append(ticks, p.ticks...)
					position = p.position
				}
			}
		}
		require.Equal(t, c.want, ticks, name)
	}
}

func TestLongDowntimeCostsNoMoreThanCatchUp(t *testing.T) {
	t.Parallel()
	j := job(day, 0)
	daily := j.Next
	var calls int
	j.Next = func(t time.Time) time.Time {
		calls++
		return daily(t)
	}
	p := j.plan(midnight.Add(-1000*day), midnight.Add(time.Hour))
	require.Equal(t, at(-48, -24, 0), p.ticks)
	require.Equal(t, midnight.Add(-999*day), p.firstSkipped)
	require.Less(t, calls, maxSkipped+10)

	require.Zero(t, job(30*day, 0).plan(midnight.Truncate(30*day), midnight.Truncate(30*day).Add(10*day)).firstSkipped, "no tick was missed")
}

func TestJobContinuesAfterTheClockWasAhead(t *testing.T) {
	t.Parallel()
	j := job(day, 6*time.Hour)
	corrected := j.plan(midnight.Add(365*day), midnight)
	require.Equal(t, at(6), j.plan(corrected.position, midnight.Add(day)).ticks)
}

func TestEachMissedTickIsEitherListedOrWritten(t *testing.T) {
	t.Parallel()
	for _, late := range []time.Duration{0, time.Microsecond, time.Hour} {
		p := job(day, 0).plan(midnight, midnight.Add(5*day+late))
		require.Equal(t, at(24, 48), p.skipped)
		require.Equal(t, at(72, 96, 120), p.ticks)
		require.False(t, p.skippedMore)
	}
}

func TestTickJustWithinCatchUpIsWritten(t *testing.T) {
	t.Parallel()
	p := job(day, 0).plan(midnight, midnight.Add(5*day-time.Microsecond))
	require.Equal(t, at(24), p.skipped)
	require.Equal(t, at(48, 72, 96), p.ticks)
}

func TestTickThatCannotBeStoredIsNotListed(t *testing.T) {
	t.Parallel()
	require.Empty(t, job(day, time.Nanosecond).plan(midnight, midnight.Add(5*day)).skipped)
}
