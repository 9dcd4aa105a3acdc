package store

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/layout"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
)

// On Citus, a message can be committed, and so be a duplicate, while its effect is still invisible on a data node. The next
// message of its key would not see that effect. So after a start and after each outage of the database, no message is claimed
// until all earlier commits are visible.

// visibility counts the events that may have left a commit invisible. It is safe for concurrent use.
type visibility struct {
	events  atomic.Int64
	checked atomic.Int64 // the value of events before the latest successful check
}

// noteOutage makes the next claim check for invisible commits if err, the result of a transaction, is an outage of Citus.
func (s *session) noteOutage(err error) {
	if s.layout.Citus && s.isDatabaseOutage(err) {
		s.in.visibility.events.Add(1)
	}
}

// isDatabaseOutage excludes the outage of a handler's own dependency, which has no error of the server and leaves the connection open.
func (s *session) isDatabaseOutage(err error) bool {
	if errors.Is(err, consumer.ErrOutcomeUnknown) {
		return true
	}
	connected := s.conn.Held() && !s.conn.PgConn().IsClosed()
	return errors.Is(err, consumer.ErrOutage) && (pgerr.Code(err) != "" || !connected)
}

// requireVisibleCommits returns an outage for as long as an earlier commit may be invisible. It costs nothing once a check has passed.
func (s *session) requireVisibleCommits(ctx context.Context) error {
	v := &s.in.visibility
	events := v.events.Load()
	if events == v.checked.Load() {
		return nil
	}
	s.rollback(ctx)
	ctx, cancel := context.WithTimeout(ctx, s.in.cfg.ClaimTimeout)
	defer cancel()
	if err := s.connect(ctx); err != nil {
		return err
	}
	if err := layout.CheckVisible(ctx, s.conn.Pooled); err != nil {
		return s.classifyClaimError(ctx, err)
	}
	v.checked.Store(events) // if a concurrent check has stored a later value, that only causes another check
	return nil
}
