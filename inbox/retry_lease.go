package inbox

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
	"github.com/ackafter/ackafter/internal/recovery"
)

// acquireLease leases a due message and leaves the transaction open. It returns the ID, which is
// empty if no message is due, and the body size.
func (s *retrySession) acquireLease(ctx context.Context) (id string, size int, err error) {
	ctx, cancel := s.timer.Context(ctx, s.in.cfg.ClaimTimeout)
	defer cancel()
	if err := s.connect(ctx); err != nil {
		return "", 0, err
	}
	if err := s.runMaintenance(ctx); err != nil {
		return "", 0, s.classifyStoreError(ctx, err)
	}
	if err := s.requireVisibleFailures(ctx); err != nil {
		return "", 0, err
	}
	list := &s.state.due
	err = s.withShortLockTimeout(ctx, func() (err error) {
		id, size, err = s.leaseNextDue(ctx, list)
		return err
	})
	if errors.Is(err, pgx.ErrNoRows) {
		list.skipCount.Store(0)
		s.state.plan.successes.Store(0)
		return "", 0, nil
	}
	if s.isRejection(err) {
		list.skipCount.Add(1) // or one row that cannot be leased would block all later ones
	}
	return id, size, s.classifyStoreError(ctx, err)
}

// runMaintenance runs before the search for a due message, because it can make messages due.
func (s *retrySession) runMaintenance(ctx context.Context) error {
	p := pipeline.New()
	s.addResetEncoding(p)
	s.addReadSettings(p)
	if len(p.Statements) > 0 {
		if err := s.send(ctx, p); err != nil {
			return err
		}
	}
	if err := s.flushReleases(ctx); err != nil {
		return err
	}
	// Without a result, a sequence that is behind would go unnoticed. A view has no sequence to check.
	if err := s.state.sequence.run(ctx, s.conn.Pooled); err != nil && !errors.Is(err, pgx.ErrNoRows) && !pgerr.IsUndefinedOrDenied(err) {
		return err
	}
	return s.sweep(ctx)
}

// sweep unblocks messages whose predecessor is gone. That happens when an operator deletes the
// predecessor, or when it finishes while the later message is being set aside.
func (s *retrySession) sweep(ctx context.Context) error {
	if !s.in.sweeps.due(s.subscriber) {
		return nil
	}
	defer s.in.sweeps.done(s.subscriber, time.Now())
	err := s.withShortLockTimeout(ctx, func() error {
		if err := s.detectPositions(ctx); err != nil {
			return err
		}
		if _, err := s.conn.Pooled.Exec(ctx, s.in.order.sweep, s.subscriber); err != nil {
			return err
		}
		if err := s.countBacklog(ctx); err != nil {
			return err
		}
		return s.checkRowSecurity(ctx)
	})
	if err == nil {
		_, err = s.conn.Pooled.Exec(ctx, s.in.sql.commit)
	}
	return err
}

// countBacklog tells the runner how many messages wait, so that it notices if they keep growing.
func (s *retrySession) countBacklog(ctx context.Context) error {
	request := recovery.DrainOf[consumer.Failure](ctx)
	if request == nil {
		return nil
	}
	var count int64
	err := s.conn.Pooled.QueryRow(ctx, s.in.backlog.count, pgx.QueryExecModeExec, s.subscriber).Scan(&count)
	if err == nil {
		request.OnCount(count)
	}
	return err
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
	err = s.withShortLockTimeout(ctx, func() error {
		tag, err := s.conn.Pooled.Exec(ctx, s.in.failed.releaseUnlocked, l.subscriber, l.id)
		if err == nil && tag.RowsAffected() == 0 {
			err = s.conn.Pooled.QueryRow(ctx, s.in.failed.isLeased, l.subscriber, l.id).Scan(&left)
		}
		return err
	})
	if err == nil {
		_, err = s.conn.Pooled.Exec(ctx, s.in.sql.commit)
	}
	return left, err
}

// withShortLockTimeout runs f in a transaction that it leaves open, and retries after a lock timeout.
// SKIP LOCKED can wait for a row that is concurrently updated and locked again, here for as long as
// another worker's handler runs. The next try skips that row.
func (s *retrySession) withShortLockTimeout(ctx context.Context, f func() error) error {
	for tries := 1; ; tries++ {
		_, err := s.conn.Pooled.Exec(ctx, s.in.failed.beginShort)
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

// A lease postpones a message and increments its unfinished column before a retry. A lease that is
// never released counts as a crash.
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
