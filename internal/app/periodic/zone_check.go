package periodic

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// CheckClockChanges returns an error if the ticks of c are evenly spaced or monthly, except that a change of the
// clocks removes or doubles one. Any other gap, such as a weekend or a holiday, lets c pass.
func (c Calendar) CheckClockChanges(now time.Time) error {
	return cmp.Or(c.checkEvenTicks(now), c.checkMonthlyTicks(now))
}

// checkEvenTicks examines the 13 months before now.
func (c Calendar) checkEvenTicks(now time.Time) (fault error) {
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
			fault = clockChangeError("doubles a tick", tick)
		case isShift(2*period - gap):
			fault = clockChangeError("loses a tick", tick.Add(period))
		default:
			return nil
		}
		tick = next
		previous = gap
	}
	return fault
}

// checkMonthlyTicks also examines the future, because a change of the clocks falls on a given date only about four times
// in 28 years. It begins in the past, so that it calls only a calendar that has been monthly with a future time.
func (c Calendar) checkMonthlyTicks(now time.Time) error {
	defer func() { _ = recover() }() // a table of dates may end

	const years = 28
	tick, err := c.after(now.AddDate(0, -13, 0))
	if err != nil {
		return nil
	}
	var faults []error
	for end := now.AddDate(years, 0, 0); tick.Before(end); {
		next, err := c.after(tick)
		if err != nil {
			return nil
		}
		isMonthly, fault := checkMonth(tick, next)
		if !isMonthly {
			return nil
		}
		if fault != nil {
			faults = append(faults, fault)
		}
		if len(faults) == years { // an exception in every year is intended
			return nil
		}
		tick = next
	}
	if len(faults) < 3 { // so is one that does not recur
		return nil
	}
	return faults[0]
}

// checkMonth reports whether next can follow tick in a monthly calendar, and what a change of the clocks has done between them.
func checkMonth(tick, next time.Time) (isMonthly bool, fault error) {
	const day = 24 * time.Hour
	gap := next.Sub(tick)
	days := gap.Round(day)
	shifted := isShift((gap - days).Abs())
	switch {
	case gap != days && !shifted:
		return false, nil
	case days >= 28*day && days <= 31*day:
		return true, nil
	case shifted && days == 0:
		return true, clockChangeError("doubles a tick", tick)
	case shifted && days >= 59*day && days <= 62*day:
		return true, clockChangeError("loses a tick", tick.AddDate(0, 1, 0))
	}
	return false, nil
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
	return fmt.Errorf("the calendar %s when the clocks change at about %s: set Periodic.Location to its time zone, "+
		"and take that zone out of the calendar: delete CRON_TZ, or use the Location of Next's argument", result, at.Format(time.RFC3339))
}
