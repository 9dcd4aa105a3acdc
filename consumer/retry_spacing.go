package consumer

import (
	"sync"
	"time"
)

// retrySpacing spaces the attempts that do not count, because thousands of messages may wait for one
// dependency. It is a leaky bucket: each failed attempt adds to its level, and time drains it. The level is
// the least delay before the message's next attempt. It is safe for concurrent use.
type retrySpacing struct {
	gap   time.Duration // what a failed attempt adds
	limit time.Duration // the highest level, which bounds the delay of a recovery

	mu      sync.Mutex
	emptyAt time.Time
}

// newRetrySpacing allows an attempt a second, and delays none by more than five minutes. A quick probe lowers
// both in proportion. A slow one does not raise them, because that would prolong every recovery.
func newRetrySpacing(probe Backoff) retrySpacing {
	return retrySpacing{
		gap:   min(10*probe.Min, time.Second),
		limit: min(60*probe.Max, 5*time.Minute),
	}
}

// delay records a failed attempt at a message that has waited for the given time, and returns the delay before
// the next. That is at least own, minus jitter. A message that has only just begun to wait is still tried
// soon, because it may not need the same dependency as the others.
func (b *retrySpacing) delay(own, waited time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	level := min(max(time.Until(b.emptyAt), 0), b.limit)
	b.emptyAt = time.Now().Add(level + b.gap)
	return jittered(max(own, min(level, 10*waited)))
}
