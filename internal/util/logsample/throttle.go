package logsample

import (
	"math"
	"sync"
	"time"
)

// Once is the interval of a warning that is never repeated.
const Once time.Duration = math.MaxInt64

// Throttle limits one recurring warning. The zero value is ready for concurrent use.
type Throttle struct {
	only Throttles[struct{}]
}

// Allow reports whether to log the warning now: the first time, and once interval has passed since it last returned true.
func (t *Throttle) Allow(interval time.Duration) bool { return t.only.Allow(struct{}{}, interval) }

// Throttles is a [Throttle] for each key. It forgets no key, so their number must be bounded. The zero value is ready for concurrent use.
type Throttles[K comparable] struct {
	mu   sync.Mutex
	last map[K]time.Time
}

// Allow is [Throttle.Allow] for the warning with this key.
func (t *Throttles[K]) Allow(key K, interval time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last, logged := t.last[key]; logged && time.Since(last) < interval {
		return false
	}
	if t.last == nil {
		t.last = map[K]time.Time{}
	}
	t.last[key] = time.Now()
	return true
}
