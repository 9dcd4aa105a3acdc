package outbox

import (
	"errors"
	"time"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/internal/backoff"
)

const (
	// The delay before a probe doubles from minPause to maxPause.
	minPause, maxPause = 100 * time.Millisecond, 2 * time.Second
	// maxRequestedPause limits the effect of consumer.RetryAfter on a whole target.
	maxRequestedPause = time.Minute
	// failFastAfter is how long a target must be down before its events fail without a call. They
	// then follow Config.RetryLater, so an abandoned target cannot fill the outbox.
	failFastAfter = time.Minute

	// failRate is how many events of paused targets a dispatcher writes to failed_messages per second.
	// Such a write costs as much as publishing dozens of events, and nobody is waiting for it.
	failRate = 200
	// minFailBatch is how many such events make a batch worthwhile.
	minFailBatch = failRate / 2
)

// pause is the open circuit breaker of one target. The target gets no calls, except for one probe at
// a time: a call with a single event, which tests whether it has recovered.
type pause struct {
	cause     error
	since     time.Time
	downSince time.Time // zero unless cause is brokers.ErrTargetDown
	failures  int       // the call that began the pause, and the failed probes

	nextProbe     time.Time
	probing       bool      // a probe is running
	reservedUntil time.Time // a batch is already reading an event for the probe
	lastProbed    eventName // the event of the last probe, if it met back pressure
}

// extend records that the target has rejected a call, and schedules the next probe.
func (p *pause) extend(cause error, now time.Time) {
	p.failures++
	p.cause = cause
	delay := backoff.Between(p.probeInterval()/2, p.probeInterval())
	requested := min(requestedDelay(cause), maxRequestedPause)
	p.nextProbe = now.Add(max(delay, requested))
	p.reservedUntil = time.Time{}
	if !errors.Is(cause, brokers.ErrTargetDown) {
		p.downSince = time.Time{}
	} else if p.downSince.IsZero() {
		p.downSince = now
	}
}

// reserve keeps other shards from reading events for the same probe, or the same failBudget.
func (p *pause) reserve(now time.Time) {
	if p.failsFast(now) {
		p.reservedUntil = now.Add(minPause)
	} else {
		p.reservedUntil = now.Add(p.probeInterval())
	}
}

func (p *pause) probeInterval() time.Duration {
	return backoff.Exponential(minPause, maxPause, p.failures)
}

func (p *pause) allowsProbe(now time.Time) bool { return !p.probing && !now.Before(p.nextProbe) }

// failsFast reports whether the target's events fail without a call.
func (p *pause) failsFast(now time.Time) bool {
	return now.Before(p.nextProbe) && !p.downSince.IsZero() && now.Sub(p.downSince) > failFastAfter
}

// failBudget is a token bucket that enforces failRate. The zero value is full.
type failBudget struct {
	spent float64 // as of at
	at    time.Time
}

func (b *failBudget) available(now time.Time) int {
	b.spent = max(b.spent-now.Sub(b.at).Seconds()*failRate, 0)
	b.at = now
	return int(failRate - b.spent)
}

// take reports whether one more event may be written.
func (b *failBudget) take(now time.Time) bool {
	if b.available(now) < 1 {
		return false
	}
	b.spent++
	return true
}
