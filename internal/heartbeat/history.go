package heartbeat

import (
	"slices"
	"time"
)

const (
	rateWindow  = 10 * time.Second
	trendWindow = 16 * time.Second
	// The failure ratio covers rateWindow, and reaches back up to maxHistory until it has
	// minOutcomes. It therefore works at low traffic, and outlasts a burst of failures.
	minOutcomes = 20
	maxHistory  = 5 * time.Minute
)

// history derives rates and trends from a worker's samples. It is not safe for concurrent use.
type history struct {
	points   []point  // oldest first
	activity Activity // not yet stored
	hung     *Call    // of the latest report
}

type point struct {
	at              time.Time
	handled, failed int64
	succeeded       int64 // handled, without duplicates, which say nothing about the handler
	lag             *Lag
	streams         int
}

// add records s, and returns its report.
func (h *history) add(now time.Time, s Sample) Report {
	latest := point{at: now, handled: s.Handled, failed: s.Failed, succeeded: s.Handled - s.Duplicates, lag: s.Lag, streams: s.StreamCount}
	previous := latest
	if len(h.points) > 0 {
		previous = h.points[len(h.points)-1]
	}
	h.accumulate(previous, latest)
	h.trackHung(s, latest.succeeded > previous.succeeded)
	h.points = slices.DeleteFunc(h.points, func(p point) bool { return now.Sub(p.at) > maxHistory })
	h.points = append(h.points, latest)

	r := Report{Sample: s, LagGrowth: h.lagGrowth(now), Hung: h.hung}
	i := h.indexAt(now.Add(-rateWindow))
	if elapsed := now.Sub(h.points[i].at); elapsed >= time.Second {
		r.Rate = float64(s.Handled-h.points[i].handled) / elapsed.Seconds()
	}
	for ; i >= 0 && r.RecentHandled+r.RecentFailed < minOutcomes; i-- {
		r.RecentHandled = latest.succeeded - h.points[i].succeeded
		r.RecentFailed = s.Failed - h.points[i].failed
	}
	return r
}

// trackHung updates h.hung. A handler that times out on every attempt would otherwise look healthy
// for the first two thirds of each.
func (h *history) trackHung(s Sample, progressed bool) {
	idle := s.Longest == nil && s.Retrying == 0
	switch {
	case s.Longest.isHung():
		h.hung = s.Longest
	case progressed || idle:
		h.hung = nil
	}
}

func (h *history) accumulate(previous, latest point) {
	h.activity.Handled += latest.handled - previous.handled
	h.activity.Failed += latest.failed - previous.failed
	switch {
	case latest.lag == nil:
	case latest.lag.Shared:
		h.activity.QueueLag = max(h.activity.QueueLag, latest.lag.Messages)
	default:
		h.activity.PartitionLagSeconds += float64(latest.lag.Messages) * latest.at.Sub(previous.at).Seconds()
	}
}

// indexAt returns the index of the latest point that is not after t, or else of the oldest.
func (h *history) indexAt(t time.Time) int {
	for i, p := range slices.Backward(h.points) {
		if !p.at.After(t) {
			return i
		}
	}
	return 0
}

// lagGrowth returns Report.LagGrowth. A single burst raises the lag in only one half of the window,
// and a rebalance changes the number of streams, so neither counts as a trend.
func (h *history) lagGrowth(now time.Time) float64 {
	window := h.points[h.indexAt(now.Add(-trendWindow)):]
	first := window[0]
	last := window[len(window)-1]
	if now.Sub(first.at) < trendWindow {
		return 0
	}
	if slices.ContainsFunc(window, func(p point) bool { return p.lag == nil || p.streams != last.streams }) {
		return 0
	}
	middle := h.points[h.indexAt(now.Add(-trendWindow/2))]
	early := float64(middle.lag.Messages - first.lag.Messages)
	late := float64(last.lag.Messages - middle.lag.Messages)
	if early*late <= 0 {
		return 0
	}
	return (early + late) / now.Sub(first.at).Seconds()
}
