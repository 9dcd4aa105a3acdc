package operator

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"
)

const (
	day   = 24 * time.Hour
	month = 30 * day
)

var (
	// ErrAmbiguous reports a duration whose unit has two common meanings.
	ErrAmbiguous = errors.New(`could mean minutes or months: write "min" or "mo"`)

	errNotDuration = errors.New("is not a duration such as 90s, 15min, 2h, 1d12h, 1w, 6mo or 1y")
	errTooLong     = errors.New("is too long: the limit is 292 years")
)

// ParseDuration parses a non-negative duration typed by an operator. It accepts the syntax of
// [time.ParseDuration], spaces, unit names in any case, and days, weeks, months (30 days) and
// years (365 days). It returns [ErrAmbiguous] for input such as "6M" and "1y6m".
func ParseDuration(s string) (time.Duration, error) {
	d, err := sumTerms(strings.TrimPrefix(strings.Join(strings.Fields(s), " "), "+"))
	if err != nil {
		return 0, fmt.Errorf("%.100q %w", s, err)
	}
	return d, nil
}

func sumTerms(text string) (sum time.Duration, err error) {
	if text == "0" {
		return 0, nil
	}
	var previous term
	current, text := cutTerm(text)
	for current.unit != 0 {
		next, rest := cutTerm(text)
		if current.ambiguous(previous.unit, next.unit) {
			return 0, ErrAmbiguous
		}
		d, ok := current.duration()
		sum += d
		if !ok || sum < 0 {
			return 0, errTooLong
		}
		if text == "" {
			return sum, nil
		}
		previous = current
		current = next
		text = rest
	}
	return 0, errNotDuration
}

// term is a number with a unit, such as "12h" in "1d12h". A zero unit marks invalid input.
type term struct {
	number, unitName string
	unit             time.Duration
}

var termPattern = regexp.MustCompile(`^(\d+\.?\d*|\.\d+) ?(\pL+)(?:,? )?`)

func cutTerm(text string) (t term, rest string) {
	m := termPattern.FindStringSubmatch(text)
	if m == nil {
		return term{}, text
	}
	return term{m[1], m[2], unitOf(m[2])}, text[len(m[0]):]
}

// ambiguous reports whether t could mean months, given the units before and after it.
func (t term) ambiguous(previous, next time.Duration) bool {
	if t.unitName == "M" {
		return previous != time.Hour && next != time.Second
	}
	return t.unitName == "m" && (previous >= month || next >= day)
}

// duration returns false on overflow. It leaves the decimal arithmetic to package time, which is exact
// where float64 is not.
func (t term) duration() (time.Duration, bool) {
	base := min(t.unit, time.Hour)
	symbol := map[time.Duration]string{
		time.Nanosecond:  "ns",
		time.Microsecond: "us",
		time.Millisecond: "ms",
		time.Second:      "s",
		time.Minute:      "m",
		time.Hour:        "h",
	}[base]
	d, err := time.ParseDuration(t.number + symbol)
	factor := t.unit / base
	return d * factor, err == nil && d <= math.MaxInt64/factor
}

func unitOf(name string) time.Duration {
	switch strings.ToLower(name) {
	case "ns":
		return time.Nanosecond
	case "us", "µs", "μs":
		return time.Microsecond
	case "ms", "millisecond", "milliseconds":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return day
	case "w", "wk", "wks", "week", "weeks":
		return 7 * day
	case "mo", "mos", "mon", "mons", "month", "months":
		return month
	case "y", "yr", "yrs", "year", "years":
		return 365 * day
	}
	return 0
}
