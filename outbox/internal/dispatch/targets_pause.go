package dispatch

import (
	"errors"
	"time"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/internal/util/backoff"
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
//
// targets creates and ends pauses, and targets.mu guards them.
type pause struct {
	cause     error
	since     time.Time
	downSince time.Time // zero unless cause is brokers.ErrTargetDown
	failures  int       // counts the call that began the pause, and each failed probe

	nextProbe     time.Time
	probing       bool      // a probe is running
	reservedUntil time.Time // until then, no other batch reads the target's events; see reserve

	// lastProbed is the event of the last probe, if it met back pressure. If the target then accepts
	// a different event, lastProbed is suspected of causing the back pressure.
	lastProbed eventName
}

// extend records that the target has rejected a call, and schedules the next probe.
func (p *pause) extend(cause error, now time.Time) {
	p.failures++
	p.cause = cause
	delay := backoff.Jittered(minPause, maxPause, p.failures)
	requested := min(requestedDelay(cause), maxRequestedPause)
	p.nextProbe = now.Add(max(delay, requested))
	p.reservedUntil = time.Time{}
	if !errors.Is(cause, brokers.ErrTargetDown) {
		p.downSince = time.Time{}
	} else if p.downSince.IsZero() {
		p.downSince = now
	}
}

// reserve records that the batch of one shard is about to read the target's events, for a probe or to
// fail them without a call. Other shards would read events in vain, because there is only one probe and
// one failBucket. The reservation expires, because the batch may make no call that would end it.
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

// failsFast reports whether the target's events fail without a call. They do not while a probe is due,
// because the probe needs one of them to detect that the target has recovered.
func (p *pause) failsFast(now time.Time) bool {
	probeIsDue := !now.Before(p.nextProbe)
	downForLong := !p.downSince.IsZero() && now.Sub(p.downSince) > failFastAfter
	return downForLong && !probeIsDue
}

// failBucket is a token bucket that enforces failRate for all targets of a dispatcher. It holds the
// tokens of one second. The zero value is full. targets.mu guards it.
type failBucket struct {
	spent float64   // tokens that were taken and not yet refilled
	at    time.Time // when spent was last updated
}

// available refills the bucket, and returns how many events may be written now.
func (b *failBucket) available(now time.Time) int {
	refilled := now.Sub(b.at).Seconds() * failRate
	b.spent = max(b.spent-refilled, 0)
	b.at = now
	return int(failRate - b.spent)
}

// take reports whether one more event may be written.
func (b *failBucket) take(now time.Time) bool {
	if b.available(now) < 1 {
		return false
	}
	b.spent++
	return true
}
