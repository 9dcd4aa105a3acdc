package txguard

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ackafter/ackafter/internal/handlertx/aftercommit"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// checks tracks the statements of QueueOne. Such a statement can decide whether an external call is allowed, as
// a debit does for a payout, so a step waits for its result. guard.mu protects it.
type checks struct {
	queued  int   // so far; they are sent in this order
	passed  int   // how many of them are known to have changed one row
	stepErr error // the failure, if a step has sent the statements
}

func isCheck(s queuedStatement) bool { return s.oneRow }

// pass records that statements have succeeded.
func (c *checks) pass(statements []queuedStatement) {
	for _, s := range statements {
		if isCheck(s) {
			c.passed++
		}
	}
}

// ErrChecksUnsent reports that the handler occupies its connection, for example with open rows.
var ErrChecksUnsent = errors.New("inbox: the statement of QueueOne must be checked before a step, " +
	"but cannot be sent while the transaction is in use: close the rows of each query before the step")

// busyWait bounds the wait for a call that does not send the checks. That call may itself be waiting for the
// step, as when a callback of SendBatch runs it.
const busyWait = time.Second

// AwaitChecks returns nil once every QueueOne of the running handler that owns ctx has succeeded. It sends the
// queued statements only if that is necessary. It is safe to call while other goroutines use the transaction.
func AwaitChecks(ctx context.Context) error {
	g := guardOf(ctx)
	if g == nil {
		return nil
	}
	for {
		idle, err := g.trySendChecks(ctx)
		if idle == nil {
			return err
		}
		if !syncutil.ClosedWithin(idle, busyWait) && g.hasQueuedCheck() {
			return ErrChecksUnsent
		}
	}
}

// AwaitChecksToUndo is AwaitChecks for a compensation. It ignores a failure that one of the handler's own statements
// has returned, because that failure may be the reason for the compensation.
func AwaitChecksToUndo(ctx context.Context) error {
	if g := guardOf(ctx); g != nil && g.failedOutsideStep() {
		return nil
	}
	return AwaitChecks(ctx)
}

// FailedCheck returns the failure that stops the steps of the handler that owns ctx, or nil.
func FailedCheck(ctx context.Context) error {
	g := guardOf(ctx)
	if g == nil {
		return nil
	}
	return g.failedCheck()
}

// FailedCheckOf is FailedCheck for the running handlers that hold claims. It serves a caller whose context does
// not identify its handler.
func FailedCheckOf(claims []*Claim) error {
	for _, c := range claims {
		if !c.Running() {
			continue
		}
		if err := c.guard.failedCheck(); err != nil {
			return err
		}
	}
	return nil
}

func (g *guard) failedCheck() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.failAfterConflict()
	return g.stepError()
}

// stepError returns the failure that stops all steps, or nil. In a batch that is any failure, because the handler may
// have taken another message's error for its own, and it will run again. So will a single message after a conflict.
// The caller holds g.mu.
func (g *guard) stepError() error {
	if g.batched {
		return g.rollbackOnly
	}
	return cmp.Or(g.checks.stepErr, g.conflict)
}

// trySendChecks returns the result of AwaitChecks, or a channel to wait for if another call is active.
func (g *guard) trySendChecks(ctx context.Context) (idle <-chan struct{}, err error) {
	g.sendingChecks.Lock()
	defer g.sendingChecks.Unlock()
	queued, idle, err := g.takeChecks(ctx)
	if len(queued) == 0 {
		return idle, err
	}
	err = sendInOrder(ctx, g.conn, queued)

	g.mu.Lock()
	defer g.mu.Unlock()
	g.calls.finish(g.pg, err)
	if err != nil {
		g.rollbackOnly = err
		g.checks.stepErr = err
		return nil, err
	}
	g.checks.pass(queued)
	return nil, nil
}

// takeChecks begins a call and returns the statements to send, if a step must and can send them now. Otherwise it
// returns the results of trySendChecks.
func (g *guard) takeChecks(ctx context.Context) (queued []queuedStatement, idle <-chan struct{}, err error) {
	h := aftercommit.HandlerOf(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.failAfterConflict()
	switch {
	case !g.isTenureOf(h):
		return nil, nil, nil
	case g.checks.passed >= g.tenure.lastCheck:
		return nil, nil, g.stepError()
	case g.rollbackOnly != nil:
		return nil, nil, g.rollbackOnly
	case ctx.Err() != nil: // the statements stay queued, because the handler may continue without the step
		return nil, nil, ctx.Err()
	case g.calls.active > 0:
		return nil, g.calls.whenIdle(), nil
	case g.pg.IsBusy():
		return nil, nil, ErrChecksUnsent
	case stateOf(g.pg) == txNone: // the statements would autocommit
		return nil, nil, ErrTransactionEnded
	case len(g.queued) == 0: // a call must not begin without a statement
		return nil, nil, nil
	}
	queued = g.queued
	g.queued = nil
	g.calls.active++
	return queued, nil, nil
}

// lockBetweenChecks locks g.mu once no step is sending checks. The handler has not asked for that use of its
// connection, so its other goroutines wait instead of finding the connection busy.
func (g *guard) lockBetweenChecks() {
	g.sendingChecks.Lock()
	defer g.sendingChecks.Unlock()
	g.mu.Lock()
}

func (g *guard) passChecks(statements []queuedStatement) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.checks.pass(statements)
}

func (g *guard) hasQueuedCheck() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(g.queued, isCheck)
}

func (g *guard) failedOutsideStep() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.rollbackOnly != nil && g.stepError() == nil
}
