package inbox

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/layout"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
	"github.com/ackafter/ackafter/internal/postgres/txguard"
)

// lease makes b the session's batch, unless its message is no longer available. Until the commit in
// lock, a rollback undoes the lease.
func (s *retrySession) lease(ctx context.Context, b *retryBatch) error {
	ctx, cancel := context.WithTimeout(ctx, s.in.transferTimeout(b.size))
	defer cancel()
	id := b.ids[0]
	var leased bool
	err := s.withShortLockTimeout(ctx, func() error {
		tag, err := s.conn.Pooled.Exec(ctx, s.in.expand(leaseSQL), s.subscriber, id, pausedTopics(ctx), s.in.cfg.ClaimTimeout)
		leased = tag.RowsAffected() > 0
		return err
	})
	if err == nil && leased {
		err = s.lock(ctx, b)
		if err != nil { // the unused lease must not count as a crash
			s.in.pendingReleases.add(lease{s.subscriber, id})
		}
	}
	if err == nil && len(b.loaded) > 0 { // otherwise another worker has it, or an operator has discarded it
		s.batch = b
		return nil
	}
	s.plan.release(b.chains...)
	if err != nil {
		s.plan.recordStillDue(id)
		return fmt.Errorf("message %.100q: %w", id, err)
	}
	s.rollback(ctx)
	s.plan.skipAhead()
	return nil
}

// lock commits the lease and begins a transaction that locks the message and its key. Because the ID
// is known before that commit, the lease can be released even if the response is lost.
func (s *retrySession) lock(ctx context.Context, b *retryBatch) error {
	if _, err := s.conn.Pooled.Exec(ctx, s.in.expand("commit; "+beginSQL+"; "+setTimeoutsSQL)); err != nil {
		return err
	}
	var key []byte
	p := pipeline.New()
	query := p.Add(s.in.expand(lockSQL), s.subscriber, b.ids[0])
	query.Unprepared = true // see beginShortSQL
	query.OnRow = func(values [][]byte) {
		f, more, err := s.scanMessage(values)
		key = f.Message.Key
		f.Crashes = intOf(more[0])
		f.Behind = isTrue(more[1]) && len(key) > 0 // an empty key is unordered, like a null one
		b.xid = string(more[2])
		b.load(f, err)
	}
	if err := errors.Join(s.send(ctx, p), b.err); err != nil {
		return err
	}
	p = pipeline.New()
	if s.layout.Citus {
		layout.AddLockTimeout(p, s.in.cfg.LockTimeout)
	}
	if len(key) > 0 {
		p.Add(s.in.expand(awaitExclusiveSQL), s.subscriber, key)
	}
	p.Add("savepoint " + s.newSavepoint()).Unprepared = true
	return s.send(ctx, p)
}

// newSavepoint returns a random name, so that a handler cannot shadow it.
func (s *retrySession) newSavepoint() string {
	s.savepoint = "ackafter_" + rand.Text()
	return s.savepoint
}

// removeLeased deletes m before its handler runs; see addTake. If m has a position record, it returns
// the verdict that a claim of that record would have.
func (s *retrySession) removeLeased(ctx context.Context, m, position *consumer.Message) (consumer.Verdict, error) {
	ctx, cancel := s.timer.Context(ctx, s.in.transferTimeout(txguard.MessageSize(m)))
	defer cancel()
	tag, err := s.conn.Pooled.Exec(ctx, s.in.expand(removeSQL), s.subscriber, m.ID)
	if err == nil && tag.RowsAffected() != 1 {
		return 0, errNotRemoved
	}
	if err != nil || position == nil {
		return 0, s.classifyStoreError(ctx, err)
	}
	c := newClaim([]*consumer.Message{position})
	p := pipeline.New()
	s.addLookup(p, c, c.ids)
	if err := s.send(ctx, p); err != nil || !c.found[0] {
		return consumer.Processed, s.classifyClaimError(ctx, err)
	}
	return c.verdicts()[0], nil
}

// flushReleases releases pending leases. Those on rows that another worker has locked stay pending.
func (s *retrySession) flushReleases(ctx context.Context) error {
	all := s.in.pendingReleases.take()
	for i, l := range all {
		left, err := s.releaseLease(ctx, l)
		if err != nil {
			if s.isRejection(err) {
				i++ // drop this lease, which would always fail and block the rest
			}
			s.in.pendingReleases.add(all[i:]...)
			return err
		}
		if left {
			s.in.pendingReleases.add(l)
		}
	}
	return nil
}

// releaseLease releases one lease and reports whether it is still pending.
func (s *retrySession) releaseLease(ctx context.Context, l lease) (left bool, err error) {
	err = s.inShortTransaction(ctx, func() error {
		tag, err := s.conn.Pooled.Exec(ctx, s.in.expand(releaseUnlockedSQL), l.subscriber, l.id)
		if err == nil && tag.RowsAffected() == 0 {
			err = s.conn.Pooled.QueryRow(ctx, s.in.expand(isLeasedSQL), l.subscriber, l.id).Scan(&left)
		}
		return err
	})
	return left, err
}

// inShortTransaction is withShortLockTimeout followed by a commit.
func (s *retrySession) inShortTransaction(ctx context.Context, f func() error) error {
	if err := s.withShortLockTimeout(ctx, f); err != nil {
		return err
	}
	_, err := s.conn.Pooled.Exec(ctx, "commit")
	return err
}

// withShortLockTimeout runs f in a transaction that it leaves open, and retries after a lock timeout.
// SKIP LOCKED can wait for a row that is concurrently updated and locked again, here for as long as
// another worker's handler runs. The next try skips that row.
func (s *retrySession) withShortLockTimeout(ctx context.Context, f func() error) error {
	for tries := 1; ; tries++ {
		_, err := s.conn.Pooled.Exec(ctx, s.in.expand(beginShortSQL))
		if err == nil {
			err = f()
		}
		if !pgerr.Is(err, pgerr.LockNotAvailable) || ctx.Err() != nil || tries == 5 {
			return err
		}
		s.rollback(ctx)
		if !s.conn.Held() {
			return errLost
		}
	}
}

var errLost = errors.New("the connection was lost")

// leaseList holds leases that could not be released during an outage. It is safe for concurrent use.
type leaseList struct {
	mu     sync.Mutex
	leases []lease
}

type lease struct{ subscriber, id string }

func (l *leaseList) add(leases ...lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leases = append(l.leases, leases...)
}

func (l *leaseList) take() []lease {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.leases
	l.leases = nil
	return all
}
