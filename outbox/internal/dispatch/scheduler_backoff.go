package dispatch

import (
	"time"

	"github.com/ackafter/ackafter/internal/util/backoff"
)

// outageDelay returns the delay before the next attempt while the database or the broker is unavailable.
func outageDelay(failures int) time.Duration {
	return backoff.Jittered(100*time.Millisecond, 5*time.Second, failures)
}

// backoffState holds the earliest time at which a failed operation may be retried.
type backoffState struct {
	failures int // since the last success
	until    time.Time
}

func (b *backoffState) record(err error) {
	if err == nil {
		*b = backoffState{}
		return
	}
	b.failures++
	b.until = time.Now().Add(outageDelay(b.failures))
}
