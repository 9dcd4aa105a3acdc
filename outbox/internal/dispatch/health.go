package dispatch

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/sequence"
	"github.com/ackafter/ackafter/internal/util/service"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// Activities fail and recover independently. The values below polling are the shard numbers.
const (
	polling = shards + iota
	retrying
	enqueuing
	checkingRowSecurity
	activities
)

// health collects what a dispatcher's goroutines report. It is safe for concurrent use.
type health struct {
	lifecycle      *service.Lifecycle[consumer.State]
	log            *slog.Logger
	abandonTimeout time.Duration
	operator       operatorState

	mu       sync.Mutex
	problems [activities]error   // the last result of each activity
	changed  time.Time           // when the dispatcher last paused or resumed
	overdue  []*consumer.Overdue // oldest first
}

func newHealth(c Config) *health {
	return &health{
		lifecycle:      service.NewLifecycle(consumer.Starting, consumer.Running, consumer.Draining, consumer.Stopped),
		log:            c.Logger,
		abandonTimeout: c.AbandonTimeout,
	}
}

func (h *health) snapshot() consumer.Health {
	s := consumer.Health{Streams: []consumer.StreamHealth{}}
	s.State, s.Since, s.Reason = h.lifecycle.State()
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, call := range h.overdue[:min(len(h.overdue), 10)] {
		s.Overdue = append(s.Overdue, *call)
	}
	pause := h.operator.pause.Load()
	switch problem := h.problem(); {
	case s.State != consumer.Running:
	case pause != nil:
		s.State = consumer.Paused
		s.Since = pause.Since
		s.Reason = pause.String()
		s.PausedByOperator = true
	case len(s.Overdue) > 0:
		s.State = consumer.Stalled
		s.Since = s.Overdue[0].Since.Add(h.abandonTimeout)
		s.Reason = "the publisher ignores its context, and has not returned after Config.PublishTimeout"
	case problem != nil:
		s.State = consumer.Paused
		s.Since = h.changed
		s.Reason = problem.Error()
	case h.changed.After(s.Since):
		s.Since = h.changed
	}
	return s
}

// problem returns why the dispatcher is paused, or nil. A failed poll comes first, because the
// results of the shards are then out of date. The caller holds h.mu.
func (h *health) problem() error { return cmp.Or(h.problems[polling], cmp.Or(h.problems[:]...)) }

// record stores the result of an activity, and logs when the dispatcher pauses or resumes.
func (h *health) record(activity int, result error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	before := h.problem()
	h.problems[activity] = result
	after := h.problem()
	switch state, _, _ := h.lifecycle.State(); {
	case state != consumer.Running:
	case before == nil && after != nil:
		h.log.Warn("outbox: paused", "error", after)
		h.changed = time.Now()
	case before != nil && after == nil:
		h.log.Info("outbox: resumed", "after", time.Since(h.changed))
		h.changed = time.Now()
	case errors.Is(after, sequence.ErrOutOfOrder) && !errors.Is(before, sequence.ErrOutOfOrder):
		h.log.Warn("outbox: paused", "error", after) // the pause now requires operator action
	}
}

// trackCall reports a call of the publisher as overdue from abandonTimeout after ctx is done until
// the returned function is called.
func (h *health) trackCall(ctx context.Context, firstID string) (end func()) {
	ended := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		call := &consumer.Overdue{ID: firstID, Position: "outbox", Since: time.Now()}
		if syncutil.ClosedWithin(ended, h.abandonTimeout) {
			return
		}
		h.log.Error("outbox: the publisher ignores its context", "first", firstID)
		h.mu.Lock()
		h.overdue = append(h.overdue, call)
		h.mu.Unlock()
		<-ended
		h.mu.Lock()
		defer h.mu.Unlock()
		h.overdue = slices.DeleteFunc(h.overdue, func(c *consumer.Overdue) bool { return c == call })
		h.changed = time.Now()
	})
	return func() { stop(); close(ended) }
}
