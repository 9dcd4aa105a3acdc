package heartbeat

import (
	"slices"
	"time"
)

const (
	rateWindow = 10 * time.Second
	// The failure ratio covers rateWindow, and reaches back up to maxHistory until it has
	// minOutcomes. It therefore works at low traffic, and outlasts a burst of failures.
	minOutcomes = 20
	maxHistory  = 5 * time.Minute
	// minBacklog is the lag that may be no messages at all, such as the markers of Kafka transactions.
	minBacklog = 10
)

// history derives a worker's reports from its samples. It is not safe for concurrent use.
type history struct {
	stuckAfter time.Duration

	points    []point  // oldest first
	activity  Activity // not yet stored
	hung      *Call    // of the latest report
	heads     map[string]Head
	succeeded time.Time
	failures  []time.Time // when the latest messages were set aside, oldest first
	tracker   Tracker
	outflow   outflowMeter

	steady      Sample // the first one with the current assignment
	steadySince time.Time
}

type point struct {
	at                       time.Time
	handled, failed, failing int64
	succeeded                int64 // handled, without duplicates, which say nothing about the handler
	lag                      *Lag
	streams                  int
}

// add records s, and returns its report.
func (h *history) add(now time.Time, s Sample) Report {
	latest := point{at: now, handled: s.Handled, failed: s.Failed, failing: s.Failing, succeeded: s.Handled - s.Duplicates, lag: s.Lag, streams: s.StreamCount}
	previous := latest
	if len(h.points) > 0 {
		previous = h.points[len(h.points)-1]
	}
	h.accumulate(previous, latest)
	h.trackHung(s, latest.succeeded > previous.succeeded)
	if latest.succeeded > previous.succeeded {
		h.succeeded = now
		h.failures = nil
	} else {
		h.addFailures(now, latest.failed-previous.failed)
	}
	h.points = slices.DeleteFunc(h.points, func(p point) bool { return now.Sub(p.at) > maxHistory })
	h.points = append(h.points, latest)

	r := Report{Sample: s, Hung: h.hung, Stuck: h.trackHeads(s.Heads, now.Sub(previous.at))}
	if !h.succeeded.IsZero() {
		seconds := now.Sub(h.succeeded).Seconds()
		r.SucceededSeconds = &seconds
	}
	for _, failed := range h.failures {
		r.FailedSeconds = append(r.FailedSeconds, now.Sub(failed).Seconds())
	}
	r.Outflow = h.outflow.add(now, s)
	r.SteadySeconds = h.trackSteady(now, s).Seconds()
	i := h.indexAt(now.Add(-rateWindow))
	if elapsed := now.Sub(h.points[i].at); elapsed >= time.Second {
		r.Rate = float64(s.Handled-h.points[i].handled) / elapsed.Seconds()
	}
	for ; i >= 0 && r.RecentHandled+r.RecentFailed < minOutcomes; i-- {
		r.RecentHandled = latest.succeeded - h.points[i].succeeded
		r.RecentFailed = max(s.Failed-h.points[i].failed, s.Failing-h.points[i].failing)
	}
	if r.RecentFailed == 0 && r.Stuck == nil { // no finding quotes it, and it may hold personal data
		r.LastError = ""
	}
	if latest.streams != previous.streams || (latest.lag == nil) != (previous.lag == nil) {
		h.tracker.sizes = nil // a rebalance changes the size, but not the trend
	}
	h.trackBacklog(now, &r)
	h.activity.DelaySeconds = max(h.activity.DelaySeconds, r.DelaySeconds)
	return r
}

// trackSteady returns the duration of Report.SteadySeconds.
func (h *history) trackSteady(now time.Time, s Sample) time.Duration {
	sameStreams := s.StreamCount == h.steady.StreamCount && slices.Equal(s.Streams, h.steady.Streams)
	sameConsumers := s.Consumers == h.steady.Consumers && s.OwnConsumers == h.steady.OwnConsumers
	if h.steadySince.IsZero() || s.State != h.steady.State || !sameStreams || !sameConsumers {
		h.steady = s
		h.steadySince = now
	}
	return now.Sub(h.steadySince)
}

// addFailures records that n messages were set aside.
func (h *history) addFailures(now time.Time, n int64) {
	for range min(n, MaxFailures) {
		h.failures = append(h.failures, now)
	}
	h.failures = h.failures[max(len(h.failures)-MaxFailures, 0):]
}

// trackHeads returns Report.Stuck. elapsed is the time since the previous sample.
func (h *history) trackHeads(heads []Head, elapsed time.Duration) (stuck *Head) {
	before := h.heads
	h.heads = map[string]Head{}
	for _, head := range heads {
		if known, ok := before[head.Stream]; ok && known.MessageID == head.MessageID {
			head.Seconds = known.Seconds
			if !head.AwaitsTurn {
				head.Seconds += elapsed.Seconds()
			}
		}
		h.heads[head.Stream] = head
		if h.stuckAfter > 0 && head.Seconds >= h.stuckAfter.Seconds() && (stuck == nil || head.Seconds > stuck.Seconds) {
			stuck = &head
		}
	}
	return stuck
}

// trackBacklog sets the delay and the backlog of r. A backlog is measured in messages or, if the source
// does not count them, by its age.
func (h *history) trackBacklog(now time.Time, r *Report) {
	var held, age float64
	var delayed []string
	for _, head := range r.Heads {
		held = max(held, now.Sub(head.Received).Seconds())
		age = max(age, now.Sub(head.Sent).Seconds())
		if now.Sub(head.Sent) >= MinWait && len(delayed) < maxStreams {
			delayed = append(delayed, head.Stream)
		}
	}
	handling := r.Longest.duration().Seconds() // a message does not wait while it is handled
	value, margin := age, TrendMargin
	waits := age-handling >= 1
	if r.Lag != nil {
		value = float64(r.Lag.Messages - r.Lag.Paused)
		margin *= r.Rate
		waits = held-handling >= 1 || value-float64(r.Held) > minBacklog+r.Rate
	}
	if !waits {
		h.tracker = Tracker{}
		r.DelaySeconds = held // without a backlog, an old timestamp comes from the producer
		return
	}
	h.tracker.Add(now, value)
	if r.Rate > 0 || handling < rateWindow.Seconds() { // one slow call shows no trend, but quick ones that fail do
		h.tracker.Assess(margin)
	}
	backlog := h.tracker.backlog
	r.Backlog = &backlog
	r.DelaySeconds = age
	r.Delayed = delayed
	if r.Lag != nil {
		r.LagGrowth = backlog.Slope
	}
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
		h.activity.QueueLag = max(h.activity.QueueLag, latest.lag.Messages-latest.lag.Own)
		h.activity.PartitionLagSeconds += float64(latest.lag.Own) * latest.at.Sub(previous.at).Seconds()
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
