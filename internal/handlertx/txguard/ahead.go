package txguard

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/handlertx/aftercommit"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
)

// This file commits the first part of a handler's work ahead of its message.
//
// That part runs in the handler's own transaction, so it has the claim, the turn of its key and no second connection. The owner
// takes the claim out of the transaction just before the commit. The handler then resumes as after a call, with a new claim
// and a new snapshot. A copy of the message that gets the claim in between finds the record that has committed with that part.

// AheadCommitter owns a transaction that can commit without its claim.
type AheadCommitter interface {
	// BeginAhead precedes the work. It may undo the handler's settings.
	BeginAhead(ctx context.Context) error
	// CommitAhead calls record under the connection's initial role, gives up the claim, sends the statements of add, and
	// commits. It releases the connection if done has functions to call.
	CommitAhead(ctx context.Context, done Result, record func(*pgx.Conn) error, add func(*pipeline.Pipeline)) error
}

// aheadSuffix follows the subscriber in the IDs that are derived ahead of a message. An attempt that finds this work
// committed does not repeat it, so the handler's other IDs must not depend on it. The suffix is stored data.
const aheadSuffix = "\x00prepare"

// IsRehearsal reports whether c runs in consumertest.Work. c may be nil.
func (c *Caller) IsRehearsal() bool { return c != nil && c.guard.rehearsal != nil }

// CommitAhead calls apply, which uses the handler's transaction, and commits its changes together with those of record. In a
// rehearsal, record gets nil. After an error or a panic, the attempt cannot commit. c may be nil.
//
// reject returns the error for a transaction that cannot commit ahead. It gets what the handler has already sent through it,
// or "" if it is not a runner's transaction for one message.
func (c *Caller) CommitAhead(ctx context.Context, apply func() error, record func(*pgx.Conn) error, reject func(usedFor string) error) (err error) {
	if !c.isRunning() || !c.guard.canCommitAhead() {
		return reject("")
	}
	g := c.guard
	err = errPanicked
	defer func() {
		if err != nil { // a middleware could otherwise commit the changes without their record
			g.markRollbackOnly(err)
		}
	}()
	before, beginErr := g.beginAhead(ctx, reject)
	if beginErr != nil {
		return beginErr
	}
	if err := apply(); err != nil {
		return err
	}
	if err := g.flushAhead(ctx); err != nil {
		return err
	}
	functions, commitErr := g.commitAhead(ctx, before, record)
	if commitErr != nil {
		return commitErr
	}
	if functions != nil {
		functions.Call(cmp.Or(g.cfg.CleanupTimeout, rehearsalTimeout), nil)
	}
	return c.Resume()
}

func (g *guard) canCommitAhead() bool {
	return g.relinquish.ctx != nil && (g.rehearsal != nil || g.attempt.Relinquisher != nil)
}

// beforeAhead is the state to which a guard returns after commitAhead.
type beforeAhead struct {
	settings, callbacks int
	path                uint64
	inboxTimeout        bool
}

func (g *guard) beginAhead(ctx context.Context, reject func(string) error) (beforeAhead, error) {
	g.lockBetweenChecks()
	use := g.usedFor()
	failure := g.rollbackOnly
	g.mu.Unlock()
	switch {
	case failure != nil:
		return beforeAhead{}, failure
	case use != "":
		return beforeAhead{}, reject(use)
	case g.rehearsal == nil:
		if err := g.useConn(func() error { return g.attempt.Relinquisher.BeginAhead(ctx) }); err != nil {
			return beforeAhead{}, err
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.queued = slices.Clone(g.relinquish.settings)
	g.events.suffix = aheadSuffix
	return beforeAhead{
		settings:     len(g.relinquish.settings),
		callbacks:    len(g.atCommit.callbacks),
		path:         g.path.hash.Load(),
		inboxTimeout: g.inboxTimeout.Load(),
	}, nil
}

// useConn lets the owner use the connection in the handler's tenure. The handler gets only the text of an error, as in lose.
func (g *guard) useConn(f func() error) error {
	s := scope{guard: g}
	if err := s.enter(); err != nil {
		return err
	}
	err := f()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.calls.finish(g.pg, nil)
	if err != nil {
		g.relinquish.active = true // the owner may have given up the connection
		g.lose(err)
	}
	return g.rollbackOnly
}

// flushAhead sends what the handler has queued, and returns an error unless the transaction can commit.
func (g *guard) flushAhead(ctx context.Context) error {
	if err := g.committable(); err != nil {
		return err
	}
	return scope{guard: g}.do(func() error {
		if err := g.dropUndone(ctx, g.conn); err != nil {
			return err
		}
		g.queueEvents()
		return g.send(ctx, g.conn, g.takeQueued())
	})
}

func (g *guard) committable() error {
	g.lockBetweenChecks()
	defer g.mu.Unlock()
	g.failAfterConflict()
	if g.rollbackOnly != nil {
		return g.rollbackOnly
	}
	return g.checkState()
}

// commitAhead returns the functions of inbox.AfterCommit that belong to the committed work, or nil.
func (g *guard) commitAhead(ctx context.Context, before beforeAhead, record func(*pgx.Conn) error) (*aftercommit.List, error) {
	g.sendingChecks.Lock() // the handler's other goroutines wait, as during a relinquishment
	defer g.sendingChecks.Unlock()
	done, err := g.endAhead(before)
	switch {
	case err != nil:
		return nil, err
	case g.rehearsal != nil:
		return done.AfterCommit, g.rehearsal.commitAhead(ctx, record)
	}
	var server string
	err = g.attempt.Relinquisher.CommitAhead(ctx, done, record, func(p *pipeline.Pipeline) {
		p.Add(serverSQL).OnRow = func(row [][]byte) { server = string(row[0]) }
	})
	g.mu.Lock()
	defer g.mu.Unlock()
	g.relinquish.server = server
	g.lose(err)
	if err != nil {
		return nil, g.rollbackOnly
	}
	if g.relinquish.hasOwnClaim { // only another attempt can take that claim again
		g.lose(ErrChanged)
	}
	return done.AfterCommit, nil
}

// endAhead returns what the owner needs for the commit, and forgets everything that ends with it.
func (g *guard) endAhead(before beforeAhead) (Result, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := cmp.Or(g.rollbackOnly, g.checkState()); err != nil {
		return Result{}, err
	}
	if len(g.queued) > 0 || len(g.events.pending.Rows) > 0 { // a leaked goroutine has queued them since flushAhead
		return Result{}, ErrTransactionBusy
	}
	done := Result{MayHaveEnded: g.sawControl}
	if callbacks := g.atCommit.callbacks[before.callbacks:]; len(callbacks) > 0 {
		done.AfterCommit = new(aftercommit.List)
		for _, c := range callbacks {
			done.AfterCommit.Funcs = append(done.AfterCommit.Funcs, c.Func)
		}
	}
	g.atCommit.callbacks = g.atCommit.callbacks[:before.callbacks]
	g.events = eventBuffer{schema: g.events.schema, subscriber: g.events.subscriber, messages: g.events.messages}
	g.sawControl = false
	g.path.hash.Store(before.path)
	g.inboxTimeout.Store(before.inboxTimeout)
	g.relinquish.restart(before.settings)
	g.relinquish.active = g.rehearsal == nil
	return done, nil
}
