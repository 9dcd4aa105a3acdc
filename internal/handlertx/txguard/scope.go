package txguard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/sqlscan"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
)

// scope is one handler's access to a guard. In a batch it expires when the next handler starts.
type scope struct {
	guard  *guard
	m      *consumer.Message // the handler's message; nil outside a batch
	tenure int               // the number of its tenure
}

// expired reports whether the handler of s has returned. The caller holds guard.mu.
func (s scope) expired() bool { return s.guard.ended || s.guard.tenure.number != s.tenure }

// enter must precede each use of the connection. If it returns nil, the caller must call leave.
func (s scope) enter() error {
	s.guard.lockResumed()
	defer s.guard.mu.Unlock()
	switch {
	case s.expired():
		return pgx.ErrTxClosed
	case s.guard.rollbackOnly != nil:
		s.guard.usedAfterFailure = true
		return s.guard.rollbackOnly
	case s.guard.calls.active == 0 && stateOf(s.guard.pg) == txNone:
		s.guard.rollbackOnly = blamed(s.m, ErrTransactionEnded)
		return s.guard.rollbackOnly
	}
	s.guard.calls.active++
	s.guard.tenure.used = true
	return nil
}

func (s scope) leave(err error) error { return s.guard.leave(err) }

func (s scope) do(f func() error) (err error) {
	if err := s.enter(); err != nil {
		return err
	}
	defer func() { _ = s.leave(err) }()
	return f()
}

// abort records that a statement failed with err, unless the server reported err and so has
// aborted the transaction itself. It returns err.
func (s scope) abort(err error) error {
	if err == nil || pgerr.Code(err) != "" {
		return err
	}
	s.guard.mu.Lock()
	defer s.guard.mu.Unlock()
	if s.guard.aborted == nil && !s.expired() {
		s.guard.aborted = err
	}
	return err
}

// checkAborted returns an error after abort, unless sql is a rollback to a savepoint. No savepoint
// can be set in between, so any such rollback reaches back to before the failure. If the rollback
// fails too, that aborts the transaction again.
func (s scope) checkAborted(sql string) error {
	s.guard.mu.Lock()
	defer s.guard.mu.Unlock()
	switch {
	case s.guard.aborted == nil, s.expired():
	case sqlscan.StartsWith(sql, "rollback"):
		s.guard.aborted = nil
	default:
		return fmt.Errorf("inbox: an earlier statement failed, which aborts the transaction: %w", s.guard.aborted)
	}
	return nil
}

// errUnsafeInBatch makes the runner retry a message in a transaction of its own.
var errUnsafeInBatch = errors.New("inbox: SQL with a word that may commit or roll back: the message is handled by itself")

// inspectSQL rejects a statement that ends the transaction or whose setting outlives it and, in a batch, one that may
// commit or undo the work of other messages. A rejection makes the transaction rollback-only.
func (s scope) inspectSQL(sql string, args []any) error {
	s.guard.recordForRelinquish(sql, args)
	s.guard.revealScheduled(sql)
	if statement := sqlscan.SessionChange(sql, args); statement != "" {
		err := blamed(s.m, fmt.Errorf("inbox: %.200q would stay on the connection, and apply to other messages and queries: "+
			"use `set local` or set_config with true, also in place of `reset` and inside SQL functions; "+
			"a setting for all connections belongs in the pool's AfterConnect", statement))
		s.guard.markRollbackOnly(err)
		return err
	}
	if sqlscan.SetsLockTimeout(sql, args) {
		s.guard.inboxTimeout.Store(false)
	}
	if sqlscan.MentionsSavepoint(sql) {
		s.guard.beforeSavepoint()
	}
	if !sqlscan.ControlsTransaction(sql, args) {
		return nil
	}
	g := s.guard
	g.mu.Lock()
	defer g.mu.Unlock()
	g.sawControl = true
	err := error(nil)
	switch {
	case sqlscan.EndsTransaction(sql):
		err = ErrTransactionEnded
	case s.guard.batched && sqlscan.MayAffectBatch(sql, args):
		err = errUnsafeInBatch
	default:
		return nil
	}
	err = blamed(s.m, err)
	g.rollbackOnly = cmp.Or(g.rollbackOnly, err)
	return err
}

// guardScanner wraps a pgx.RowScanner, whose rows would otherwise expose the connection.
func (s scope) guardScanner(dest []any) []any {
	if len(dest) == 1 {
		if scanner, ok := dest[0].(pgx.RowScanner); ok {
			return []any{guardedScanner{scanner, s}}
		}
	}
	return dest
}

// guardBatch returns a copy of b with the texts from labelByTypes, and with callbacks that receive guarded
// results. pgx prepares a whole batch before it runs any of it, so a search path that b sets applies
// only to later calls.
func (s scope) guardBatch(ctx context.Context, b *pgx.Batch) (_ *pgx.Batch, err error) {
	setsPath := slices.ContainsFunc(b.QueuedQueries, func(q *pgx.QueuedQuery) bool { return sqlscan.SetsSearchPath(q.SQL, q.Arguments) })
	guarded := *b
	guarded.QueuedQueries = make([]*pgx.QueuedQuery, len(b.QueuedQueries))
	for i, q := range b.QueuedQueries {
		own := *q
		if setsPath {
			s.guard.path.label(q.SQL, q.Arguments)
		} else {
			own.SQL, err = s.guard.path.labelByTypes(ctx, s.guard.pg, q.SQL, q.Arguments)
		}
		if err != nil {
			return nil, err
		}
		if q.Fn != nil {
			own.Fn = func(results pgx.BatchResults) error { return q.Fn(guardedResults{results, s}) }
		}
		guarded.QueuedQueries[i] = &own
	}
	return &guarded, nil
}
