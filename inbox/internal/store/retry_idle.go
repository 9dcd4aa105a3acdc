package store

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
	"github.com/ackafter/ackafter/internal/util/sharedpoll"
)

// This file lets the idle subscribers of an app share the round trip of pollSQL. That poll takes nothing. If it fails or
// finds a message, the session polls again on its own connection.

// sharedPollTimeout bounds the delay that a shared poll can add to a retry, or to the report of an outage.
const sharedPollTimeout = time.Second

var errOtherEncoding = errors.New("a handler has changed the connection's encoding")

// isIdle reports whether a shared poll has shown that take would have nothing to do.
func (s *retrySession) isIdle(ctx context.Context) bool {
	if !s.limits.Shared || s.conn.Held() || s.needsUpkeep() {
		return false
	}
	s.plan.searching.Lock()
	defer s.plan.searching.Unlock()
	if s.plan.size() > 0 || s.plan.hasSkipped() {
		return false
	}
	began := time.Now()
	var anyDue bool
	add := func(p *pipeline.Pipeline) { s.addPoll(p, &anyDue) }
	sendAll := func(adds []addFunc) ([]struct{}, error) {
		return make([]struct{}, len(adds)), s.in.sendPolls(ctx, adds)
	}
	_, _, err := sharedpoll.Send(context.WithoutCancel(ctx), s.in.pool, add, sendAll) // the callback of add must have ended
	if err != nil || anyDue {
		return false
	}
	s.plan.replace(nil, time.Since(began))
	return true
}

// needsUpkeep reports whether take may send anything besides its poll, even if no message is due.
func (s *retrySession) needsUpkeep() bool {
	for range s.state.pendingReleases.Range {
		return true
	}
	mustCheck := s.in.visibility.events.Load() != s.in.visibility.checked.Load() || s.state.failuresHidden.Load()
	return mustCheck || !s.state.sweeper.rests() || !s.plan.ahead.rests()
}

// sendPolls bypasses the budget, because the handlers of one subscriber must not delay the polls of the others.
func (in *Inbox) sendPolls(ctx context.Context, adds []addFunc) error {
	ctx, cancel := context.WithTimeout(ctx, sharedPollTimeout)
	defer cancel()
	return pgtx.WithConn(ctx, in.pool, func(conn *pgxpool.Conn) error {
		if !isUTF8(conn.Conn().PgConn()) {
			return errOtherEncoding
		}
		p := pipeline.New()
		for _, add := range adds {
			add(p)
		}
		return p.Send(ctx, conn.Conn(), in.prepares)
	})
}
