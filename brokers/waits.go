package brokers

import (
	"context"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/util/backoff"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// Waits is an exponential backoff with jitter, for reconnecting to a broker. Create it with
// [NewWaits]. It is not safe for concurrent use.
type Waits struct {
	min, max time.Duration
	failures int
}

// NewWaits returns a backoff that doubles from b.Min to b.Max. A Min of zero or less means
// 100 milliseconds, and a Max below Min means Min.
func NewWaits(b consumer.Backoff) *Waits {
	if b.Min <= 0 {
		b.Min = 100 * time.Millisecond
	}
	return &Waits{min: b.Min, max: max(b.Min, b.Max)}
}

// Wait sleeps for the next delay, or until ctx is done.
func (w *Waits) Wait(ctx context.Context) { syncutil.Sleep(ctx, w.Next()) }

// Next returns a random delay between half and all of the current interval, and doubles the interval.
func (w *Waits) Next() time.Duration {
	w.failures++
	return backoff.Jittered(w.min, w.max, w.failures)
}

// Reset returns to the minimum interval. Call it after a success.
func (w *Waits) Reset() { w.failures = 0 }

// Lasted records the lifetime of a connection that was lost. It resets the backoff if the
// connection was stable, meaning that it lasted at least ten times the minimum interval.
func (w *Waits) Lasted(d time.Duration) {
	if d >= 10*w.min {
		w.Reset()
	}
}
