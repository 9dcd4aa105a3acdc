package rabbitmq

import (
	"maps"
	"sync"
	"time"
)

const (
	// maxIsolated limits the additional connections, since each isolated routing key takes one.
	maxIsolated = 32
	// maxIsolatedBacklogs is the lower limit for keys that are only slow, because a busy broker should get few connections.
	maxIsolatedBacklogs = 3
	// isolationTime is how long a routing key keeps its slot without stalling again.
	isolationTime = time.Minute
)

// isolatedKeys is the set of routing keys that must not share a channel, because their last event
// was not confirmed in time. A quorum queue without a majority can block its whole channel, and
// separate channels are the only way to find it. The zero value is empty and safe for concurrent use.
type isolatedKeys struct {
	mu    sync.Mutex
	since map[string]time.Time
}

func (s *isolatedKeys) add(key string) { s.addUpTo(key, maxIsolated) }

// addUpTo renews key, or adds it if the set has fewer than limit keys.
func (s *isolatedKeys) addUpTo(key string, limit int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.since == nil {
		s.since = map[string]time.Time{}
	}
	maps.DeleteFunc(s.since, func(k string, t time.Time) bool { return k != key && time.Since(t) > isolationTime })
	if _, known := s.since[key]; known || len(s.since) < limit {
		s.since[key] = time.Now()
	}
}

func (s *isolatedKeys) remove(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.since, key)
}

func (s *isolatedKeys) contains(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.since[key]
	return ok
}
