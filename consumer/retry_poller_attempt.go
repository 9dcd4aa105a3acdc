package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/ackafter/ackafter/consumer/internal/attribution"
)

// retryDecision is what the poller does with a message that the inbox has locked.
type retryDecision uint8

const (
	runHandler       retryDecision = iota
	waitForResume                  // its topic is paused
	waitForToken                   // the rate limit is reached
	waitForExclusive               // it was in a handler when a process died, and must run alone
	giveUpAsCrash                  // it has reached Config.CrashLimit
	publishAgain                   // its last attempt failed earlier, and only the dead letter is missing
	stayBehind                     // an operator made it due ahead of an earlier message
)

// errNotAttempted rolls back the transaction of any decision but runHandler.
var errNotAttempted = errors.New("the delayed retry was not attempted")

// decide returns the decision that follows from the state of f.
func (p *retryPoller[Tx]) decide(f Failure) retryDecision {
	_, unpublished := p.group.unpublished.get(f.Message)
	switch {
	case p.pauses.state.Load().covers(f.Message):
		return waitForResume
	case f.Crashes >= p.crashes.limit:
		return giveUpAsCrash
	case unpublished:
		return publishAgain
	case f.Behind && p.checks.order != nil:
		return stayBehind
	}
	return runHandler
}

// admit returns runHandler if the poller has the permit and the token that f needs. Otherwise it
// arranges to have them in the next attempt.
func (p *retryPoller[Tx]) admit(a *retryAttempt, f Failure) retryDecision {
	if f.Crashes > 0 && !a.exclusive {
		p.needsExclusive = true
		return waitForExclusive
	}
	if !p.throttled && !p.rate.allow() {
		p.throttled = true
		p.needsExclusive = a.exclusive
		return waitForToken
	}
	return runHandler
}

// apply handles a message from failed_messages in the transaction of FailureInbox.RetryDue.
func (p *retryPoller[Tx]) apply(ctx context.Context, tx Tx, a *retryAttempt, f Failure) error {
	if p.leads {
		p.leads = false
		p.group.resign()
	}
	if len(p.backlog.Batch) > 0 {
		return p.applyBatch(ctx, tx, a)
	}
	brokerID := p.codec.restore(ctx, f)
	a.unpublished, _ = p.group.unpublished.get(f.Message)
	a.decision = p.decide(f)
	if a.decision == runHandler {
		defer a.inv.permit.downgrade()
		a.decision = p.admit(a, f)
	}
	if a.decision != runHandler {
		return errNotAttempted
	}
	m, err := p.reidentify(ctx, tx, f, brokerID)
	if m == nil {
		return err
	}
	a.inv.fresh = []*Message{m}
	return Blame(f.Message, p.executor.invoke(ctx, tx, &a.inv)) // makes any error comparable with a.cause
}

// reidentify returns the message to handle for f, or nil for a duplicate or an error. It claims
// an unidentified message under its real ID if Config.MessageID now finds one. Otherwise the
// message runs under its generated ID, because an operator requested the retry.
func (p *retryPoller[Tx]) reidentify(ctx context.Context, tx Tx, f Failure, brokerID string) (*Message, error) {
	if p.claims == nil {
		return f.Message, nil
	}
	m, ok := p.ids.recoverID(f, brokerID)
	if !ok {
		return unlessReplayed(tx, f)
	}
	if f.Reason == ReasonMismatch { // an operator saw the mismatch and retried anyway
		m.ID = mismatchID(m)
	}
	switch verdict, err := p.claims.Claim(ctx, tx, p.subscriber, m); {
	case err != nil || verdict == Duplicate:
		return nil, err
	case verdict == Mismatch:
		return nil, fmt.Errorf("its id is %q: %w", m.ID, ErrMismatch)
	}
	// With any other reason, the message passed this check before or an operator overrode it.
	if f.Reason == ReasonUnidentified || f.Reason == ReasonBehind {
		if err := p.checks.checkHorizon(ctx, tx, m); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// dispose updates f after apply failed with err, and tells the inbox what to do with it.
func (p *retryPoller[Tx]) dispose(ctx context.Context, a *retryAttempt, f *Failure, err error, remove func() error) Disposition {
	if len(p.backlog.Batch) > 0 {
		return p.disposeBatch(ctx, a, err)
	}
	a.cause = err
	a.res = result{kind: resultFailed, err: err}
	a.previousReason = f.Reason
	switch {
	case a.decision == giveUpAsCrash:
		a.res.err = errCrash
		f.Reason = ReasonCrash
		f.Error = crashError(f.Crashes).Error()
		f.RetryIn = noRetry
	case a.decision == stayBehind:
		a.res.err = errBehind
		f.Reason = ReasonBehind
		f.Error = errBehind.Error()
		f.RetryIn = noRetry
	case errors.Is(err, ErrMismatch) && !a.inv.began:
		f.Reason = ReasonMismatch
		f.Error = errorText(err)
		f.RetryIn = noRetry
	case errors.Is(err, errLate):
		f.Reason = ReasonLate
		f.Error = errorText(err)
		f.RetryIn = noRetry
	case a.decision == publishAgain:
		m := f.Message // an operator may have edited it since
		*f = a.unpublished
		f.Message = m
	case a.decision != runHandler:
		a.res.kind = resultCanceled
		return Undone
	default:
		a.res = p.escalate(f, a.inv.result(ctx, err), a.snapshot)
		if a.res.kind != resultFailed {
			return Undone
		}
		*f = p.policy.failure(f.Message, f.Message.Attempt, a.res)
	}
	if !p.policy.goesToDeadLetter(*f) {
		return Stored
	}
	return p.publishDeadLetter(ctx, a, *f, remove)
}

// escalate decides whether res counts as a failed attempt.
func (p *retryPoller[Tx]) escalate(f *Failure, res result, start attribution.Snapshot) result {
	if res.kind == resultPossibleOutage && f.Error == errorText(res.err) && !errors.Is(res.err, ErrDiskFull) {
		res.kind = resultFailed // the same error was attributed to this message before
	}
	p.group.withCounts(f.Message.ID, func(c *transientCounts) { res = p.transient.escalate(c, res, start) })
	return p.policy.applyPostpone(res, f.Age)
}

// publishDeadLetter publishes f while RetryDue still holds the message.
func (p *retryPoller[Tx]) publishDeadLetter(ctx context.Context, a *retryAttempt, f Failure, remove func() error) Disposition {
	p.group.unpublished.remove(f.Message.ID)
	err := remove()
	if err == nil {
		err = p.deadLetters.publish(ctx, f)
	}
	switch {
	case err == nil:
		a.published = true
		return Removed
	case ctx.Err() != nil:
		a.res = result{kind: resultCanceled, err: err}
		return Undone
	case errors.Is(err, ErrRefused):
		p.log.warn(ctx, "the dead-letter queue has rejected a message, which stays in failed_messages", err)
		return Stored
	case errors.Is(err, ErrContention): // from remove
		a.res = result{kind: resultContention, err: err}
		a.locked = true
	default:
		a.publishErr = fmt.Errorf("dead letters: %w", err)
	}
	p.group.unpublished.add(f)
	return Undone
}

// unpublishedSet remembers final failures that could not be published as dead letters, so
// that only the publication is repeated. Losing an entry costs one extra attempt.
type unpublishedSet struct {
	mu        sync.Mutex
	byID      map[string]Failure
	idleSince time.Time // when a poll first found nothing due after the last add
}

func (u *unpublishedSet) add(f Failure) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.byID == nil || len(u.byID) > maxRemembered {
		u.byID = map[string]Failure{}
	}
	id := f.Message.ID
	f.Message = nil // it is still in failed_messages
	u.byID[id] = f
	u.idleSince = time.Time{}
}

func (u *unpublishedSet) remove(id string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.byID, id)
}

func (u *unpublishedSet) get(m *Message) (Failure, bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	f, ok := u.byID[m.ID]
	return f, ok && f.Attempts == m.Attempt
}

// due reports whether this process is still expected to publish one of the failures.
func (u *unpublishedSet) due() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.byID) > 0 && u.idleSince.IsZero()
}

// expire is called when nothing is due, which means that another process has the messages.
// That process may fail to publish too, so entries are kept for a while. They must be gone
// before a message that was published and sent back can reach its final attempt again.
func (u *unpublishedSet) expire(policy *retryPolicy) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.idleSince = cmp.Or(u.idleSince, time.Now())
	maps.DeleteFunc(u.byID, func(_ string, f Failure) bool {
		return time.Since(u.idleSince) >= min(10*time.Minute, policy.totalDelay(f.Attempts)/2)
	})
}
