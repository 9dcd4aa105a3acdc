package heartbeat

import (
	"slices"
	"time"
)

// MinWait is how long a backlog must exist before it is judged, so that a burst has time to arrive.
const MinWait = 30 * time.Second

// Trend is the direction of a backlog. It is empty until that is known. The values are stored.
type Trend string

// The directions of a backlog.
const (
	Shrinking Trend = "shrinking"
	Steady    Trend = "steady"
	Growing   Trend = "growing"
)

// Backlog describes a period in which messages have waited without interruption.
type Backlog struct {
	Seconds float64 `json:"seconds"`
	Trend   Trend   `json:"trend,omitempty"`
	// Slope is the change of its size per second, unless it is steady.
	Slope float64 `json:"slope,omitempty"`
	// Found is its size at the beginning: the part that the worker has not seen arrive. It is set after MinWait.
	Found float64 `json:"found,omitempty"`
}

// Tracker finds the trend of one backlog. It looks at the second half of the backlog's life, up to
// TrendWindow: the arrival of a batch is soon forgotten, and an old backlog is not judged by its
// latest fluctuation. The zero value is ready to use. It is not safe for concurrent use.
type Tracker struct {
	began      time.Time
	sizes      []size // oldest first
	backlog    Backlog
	knowsFound bool
}

type size struct {
	at    time.Time
	value float64
}

// TrendMargin is the share of the workers' rate by which a steady backlog may change.
const TrendMargin = 0.1

// TrendWindow is the longest period over which a trend is measured.
const TrendWindow = 4 * time.Minute

// Add records the size of the backlog.
func (t *Tracker) Add(now time.Time, value float64) {
	if t.began.IsZero() {
		t.began = now.Add(-Interval) // since the previous sample
	}
	age := now.Sub(t.began)
	t.backlog.Seconds = age.Seconds()
	t.sizes = slices.DeleteFunc(t.sizes, func(s size) bool { return now.Sub(s.at) > min(age/2, TrendWindow) })
	t.sizes = append(t.sizes, size{now, value})
}

// Assess updates the trend, and returns the backlog. It is steady if it changes by at most margin per
// second. A trend lasts until the change falls to half of that, so that it does not flap.
func (t *Tracker) Assess(margin float64) Backlog {
	half := len(t.sizes) / 2
	if half < 3 {
		return t.backlog
	}
	var change, seconds float64
	for i, late := range t.sizes[len(t.sizes)-half:] {
		change += late.value - t.sizes[i].value
		seconds += late.at.Sub(t.sizes[i].at).Seconds()
	}
	b := &t.backlog
	b.Slope = change / max(seconds, 1)
	if !t.knowsFound && b.Seconds >= MinWait.Seconds() {
		b.Found = max(t.sizes[len(t.sizes)-1].value-b.Slope*b.Seconds, 0)
		t.knowsFound = true
	}
	switch {
	case b.Slope > margin, b.Slope > margin/2 && b.Trend == Growing:
		b.Trend = Growing
	case b.Slope < -margin, b.Slope < -margin/2 && b.Trend == Shrinking:
		b.Trend = Shrinking
	default:
		b.Trend = Steady
		b.Slope = 0
	}
	return *b
}
