package periodic

import (
	"fmt"
	"slices"
	"time"
)

// CheckClockChanges returns an error if the ticks of c were evenly spaced for the 13 months before now, except that
// a change of the clocks removed or doubled one. Any other gap, such as a weekend or a holiday, lets c pass.
func (c Calendar) CheckClockChanges(now time.Time) (fault error) {
	defer func() { _ = recover() }() // a table of holidays may lack the past

	const shortestPeriod = 6 * time.Hour // a job that runs more often does not count its ticks
	tick, err := c.after(now.AddDate(0, -13, 0))
	if err != nil {
		return nil
	}
	period := c.usualGap(tick)
	if period < shortestPeriod {
		return nil
	}
	var previous time.Duration // the gap before tick
	for tick.Before(now) || previous != period {
		next, err := c.after(tick)
		if err != nil {
			return nil
		}
		gap := next.Sub(tick)
		switch {
		case gap == period || previous == 0:
		case previous != period: // a change of the clocks affects only one gap
			return nil
		case isShift((gap - period).Abs()):
		case isShift(gap):
			fault = clockChangeError("doubled a tick", tick)
		case isShift(2*period - gap):
			fault = clockChangeError("lost a tick", tick.Add(period))
		default:
			return nil
		}
		tick = next
		previous = gap
	}
	return fault
}

// usualGap returns the median of the three gaps after tick, or zero if c ends.
func (c Calendar) usualGap(tick time.Time) time.Duration {
	var gaps [3]time.Duration
	for i := range gaps {
		next, err := c.after(tick)
		if err != nil {
			return 0
		}
		gaps[i] = next.Sub(tick)
		tick = next
	}
	slices.Sort(gaps[:])
	return gaps[1]
}

// isShift reports whether the clocks of some zone change by d every year.
func isShift(d time.Duration) bool { return d == 30*time.Minute || d == time.Hour || d == 2*time.Hour }

func clockChangeError(result string, at time.Time) error {
	return fmt.Errorf("the calendar %s when the clocks changed at about %s: set Periodic.Location to its time zone, "+
		"and take that zone out of the calendar: delete CRON_TZ, or use the Location of Next's argument", result, at.Format(time.RFC3339))
}
