package dispatch

import (
	"slices"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/brokerlink"
)

// retrySchedule decides when a failed event is retried. An event blocks its key only while it has a next
// attempt, so the end of its schedule gives it up.
type retrySchedule struct {
	delays  []time.Duration
	endless bool // for an event with a key, the last delay repeats
}

// newRetrySchedule returns the schedule that Config.RetryLater describes.
func newRetrySchedule(c Config) retrySchedule {
	if c.RetryLater != nil {
		return retrySchedule{delays: c.RetryLater}
	}
	first := []time.Duration{time.Second, 5 * time.Second, 30 * time.Second, 2 * time.Minute, 10 * time.Minute, 30 * time.Minute}
	return retrySchedule{
		delays:  append(first, slices.Repeat([]time.Duration{time.Hour}, 72)...),
		endless: !brokerlink.HasForeignReceivers(c.Publisher),
	}
}

// next returns the delay after m has failed with err, or false if m is given up.
func (s retrySchedule) next(m *consumer.Message, err error) (delay time.Duration, ok bool) {
	hasKey := len(m.Key) > 0
	rejected := brokerlink.IsRejected(err)
	switch {
	case consumer.IsPermanent(err), rejected && !hasKey:
		return 0, false
	case s.endless && hasKey && (rejected || m.Attempt > len(s.delays)): // a rejected event succeeds only after a repair
		return s.delays[len(s.delays)-1], true
	case m.Attempt > len(s.delays):
		return 0, false
	}
	return s.delays[m.Attempt-1], true
}
