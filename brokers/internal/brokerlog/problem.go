package brokerlog

import (
	"sync"
	"time"
)

// Problem is the latest failure of one activity, for Source.Health. The zero value has none. It is
// safe for concurrent use.
type Problem struct {
	// Keep is how long a failure lasts without a further result, for an activity that an idle source
	// does not repeat. Zero means no limit.
	Keep time.Duration

	mu       sync.Mutex
	failure  error
	failedAt time.Time
	series   Series
}

// Record records the result of an attempt, and reports whether to log it; see [Series.Add].
func (p *Problem) Record(result error, needsOperator bool) (isNews bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current() == nil {
		p.series = Series{}
	}
	p.failure = result
	p.failedAt = time.Now()
	return result != nil && p.series.Add(needsOperator)
}

// Err returns the failure, or nil.
func (p *Problem) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current()
}

func (p *Problem) current() error {
	if p.Keep > 0 && time.Since(p.failedAt) > p.Keep {
		return nil
	}
	return p.failure
}
