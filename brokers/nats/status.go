package nats

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/ackafter/ackafter/consumer"
)

// maxBacklogAge is how long a count is reported after the server has stopped responding.
const maxBacklogAge = 30 * time.Second

// status holds the results of Source.Health and Source.Backlog, and logs each change of health
// once. It is safe for concurrent use.
type status struct {
	log *slog.Logger

	mu             sync.Mutex
	problem        error
	succeeded      bool // in this run
	ready, unacked int64
	countedAt      time.Time
}

// reset records the beginning or the end of a run.
func (s *status) reset(problem error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.problem = problem
	s.succeeded = false
	s.countedAt = time.Time{}
}

func (s *status) recordFailure(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isFirst := s.problem == nil || s.problem == errConnecting
	needsOperator := errors.Is(s.problem, consumer.ErrOutage) && !errors.Is(err, consumer.ErrOutage)
	if isFirst || needsOperator {
		s.log.Warn("not consuming; retrying", "error", err)
	}
	s.problem = err
}

// recordResponse records that the server responds to pulls. problem is what is wrong nevertheless, or nil.
func (s *status) recordResponse(problem error) {
	if problem != nil {
		s.recordFailure(problem)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.problem != nil && s.problem != errConnecting {
		s.log.Info("consuming again")
	}
	s.problem = nil
	s.succeeded = true
}

func (s *status) hasSucceeded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.succeeded
}

func (s *status) health() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problem
}

func (s *status) recordBacklog(ready, unacknowledged int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ready = ready
	s.unacked = unacknowledged
	s.countedAt = time.Now()
}

func (s *status) backlog() (ready, unacknowledged int64, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.countedAt) > maxBacklogAge {
		return 0, 0, false
	}
	return s.ready, s.unacked, true
}
