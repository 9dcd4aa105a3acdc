package dispatch

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/consumer"
)

const (
	// maxChangedLanes limits the memory of blockedLanes. The sweep finds the lanes beyond it.
	maxChangedLanes = 1 << 16
	// sweepPage is the number of lanes that one step of the sweep reads.
	sweepPage = 1000
)

// blockedLanes resumes the lanes in failed_messages. An event that waits there behind an earlier event
// of its topic and key has no due time, and must get one when it becomes the first of its lane.
//
// The lanes that this dispatcher has changed are checked after each commit. A slow sweep over all lanes
// finds the rest: those of a dispatcher that has crashed, and those whose first event an operator has
// discarded. The zero value is ready for use.
type blockedLanes struct {
	mu      sync.Mutex
	changed map[int64]bool

	// These belong to the retry poller's goroutine.
	sweepFrom int64 // the first lane of the next page; lanes are not negative
	nextSweep time.Time
}

// noteChanges records the lanes whose first event may have changed with a commit. A new blocked event
// counts too, because its predecessor may have left at the same moment. It is safe for concurrent use.
func (l *blockedLanes) noteChanges(entries []*entry) {
	for _, e := range entries {
		retryEnded := e.failedID != "" && (e.state == confirmed || (e.state == failed && e.failure.delaySeconds == nil))
		newlyBlocked := e.state == failed && e.failure.reason == consumer.ReasonBehind
		if len(e.Key) > 0 && (retryEnded || newlyBlocked) {
			l.add(e.lane)
		}
	}
}

func (l *blockedLanes) add(lanes ...int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.changed == nil {
		l.changed = map[int64]bool{}
	}
	for _, lane := range lanes {
		if len(l.changed) < maxChangedLanes {
			l.changed[lane] = true
		}
	}
}

func (l *blockedLanes) takeChanged() []int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	lanes := slices.Collect(maps.Keys(l.changed))
	l.changed = nil
	return lanes
}

// unblock schedules the first events of the changed lanes, and returns how many had no due time.
func (l *blockedLanes) unblock(ctx context.Context, s *store) (scheduled int, err error) {
	lanes := l.takeChanged()
	if len(lanes) == 0 {
		return 0, nil
	}
	err = s.transact(ctx, func(b *pgx.Batch) {
		b.Queue(s.sql.unblock, s.subscriber, lanes).Exec(func(tag pgconn.CommandTag) error {
			scheduled = int(tag.RowsAffected())
			return nil
		})
	})
	if err != nil {
		l.add(lanes...)
		return 0, fmt.Errorf("unblock events: %w", err)
	}
	return scheduled, nil
}

// sweep reads the next page of lanes, if that is due, and leaves those that need it for unblock. It
// uses at most a twentieth of the time, and waits for passInterval after the last page.
func (l *blockedLanes) sweep(ctx context.Context, s *store, passInterval time.Duration) error {
	began := time.Now()
	if began.Before(l.nextSweep) {
		return nil
	}
	var unscheduled []int64
	var count, last int64
	err := s.transact(ctx, func(b *pgx.Batch) {
		b.Queue(s.sql.sweep, s.subscriber, l.sweepFrom-1, sweepPage).QueryRow(func(r pgx.Row) error {
			return r.Scan(&unscheduled, &count, &last)
		})
	})
	if err != nil {
		return fmt.Errorf("look for blocked events: %w", err)
	}
	l.add(unscheduled...)
	delay := min(20*time.Since(began), 10*time.Second)
	if len(unscheduled) > 0 {
		delay = 0
	}
	l.sweepFrom = last + 1
	if count < sweepPage {
		l.sweepFrom = 0
		delay = max(delay, passInterval)
	}
	l.nextSweep = began.Add(delay)
	return nil
}
