package txrules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/tables/steprow"
)

var (
	// ErrOpenStep marks the error with which an open step prevents a call or the commit.
	ErrOpenStep = errors.New("no other call and no commit may follow a step without a final outcome")
	// ErrCallStopped marks that error if it has prevented a call.
	ErrCallStopped = errors.New("the call was not made")
)

// openStep has failed in this transaction, although its call may have had an effect, or may have one in a retry.
type openStep struct {
	id        steprow.StepID
	messageID string // see messageID
	err       error
}

// messageID tells the messages of a batch apart whose calls run at once. It is "" for any other handler.
func messageID(s txguard.State) string {
	if s.Handler == nil || !s.Batched {
		return ""
	}
	return s.Handler.MessageID()
}

// CheckCommit implements txguard.Rules. It returns the error of the oldest open step.
func (r *Rules) CheckCommit() error {
	if len(r.open) == 0 {
		return nil
	}
	return r.open[0].err
}

// SetAside implements txguard.Rules. It forgets the open steps of the message.
func (r *Rules) SetAside(messageID string) {
	r.open = slices.DeleteFunc(r.open, func(s openStep) bool { return s.messageID == messageID })
}

// SetOpen makes the step id prevent other calls and the commit with err, which wraps ErrOpenStep. A nil err reverses that,
// but an attempt that has failed meanwhile stays failed.
func SetOpen(c *txguard.Caller, id steprow.StepID, err error) {
	_ = c.WhileRunning(func(s txguard.State) error {
		r := s.Rules.(*Rules)
		r.open = slices.DeleteFunc(r.open, func(o openStep) bool { return o.id == id })
		if err != nil {
			r.open = append(r.open, openStep{id, messageID(s), err})
		}
		return nil
	})
}

// ExpectFirst declares that every attempt calls the step with that name before it reaches any further one of its scope.
func ExpectFirst(c *txguard.Caller, name string) {
	update(c, func(r *Rules) {
		if len(r.Unreached) > 0 {
			r.first = append(r.first, name)
		}
	})
}

const renamedRemedy = "%q, which an earlier one has called, and the call of %q would get another key: " +
	"if that step was renamed, set command.Call.Step to its old name, and retry"

// MayStopCall reports whether AdmitCall may return an error.
func MayStopCall(c *txguard.Caller) (may bool) {
	update(c, func(r *Rules) { may = len(r.open) > 0 || r.stopped != nil || len(r.Unreached) > 0 })
	return may
}

// AdmitCall returns nil if the step id may begin a call. While another step of its message is open, it fails the attempt: a handler
// that ignores errors would otherwise commit without the call.
func AdmitCall(c *txguard.Caller, id steprow.StepID) error {
	return c.WhileRunning(func(s txguard.State) error {
		r := s.Rules.(*Rules)
		other := slices.IndexFunc(r.open, func(o openStep) bool { return o.id != id && o.messageID == messageID(s) })
		if other >= 0 {
			r.stopped = cmp.Or(r.stopped, fmt.Errorf("%w: %w", ErrCallStopped, r.open[other].err))
		}
		for _, call := range r.Unreached {
			if slices.Contains(r.first, id.Name) && call.Step.Scope == id.Scope && call.Step.ScopeID == id.ScopeID {
				r.stopped = cmp.Or(r.stopped, consumer.Permanent(fmt.Errorf(steprow.LeftText+renamedRemedy, call.Step.Name, id.Name)))
			}
		}
		return r.stopped
	})
}

// Fail prevents further calls and the commit with err, even if the handler ignores that error.
func Fail(c *txguard.Caller, err error) {
	_ = c.WhileRunning(func(s txguard.State) error {
		r := s.Rules.(*Rules)
		r.stopped = cmp.Or(r.stopped, err)
		return err
	})
}

// StoppedByStep returns the error with which a step fails the attempt of ctx, or nil. The test kits call it when the user's
// handler has just returned, from a function around it. commits means that the handler has asked for a commit.
func StoppedByStep(ctx context.Context, commits bool) (err error) {
	c := txguard.CallerOf(ctx)
	usedAfterFailure := c.State().UsedAfterFailure
	update(c, func(r *Rules) {
		switch {
		case errors.Is(r.stopped, ErrCallStopped), r.stopped != nil && usedAfterFailure:
			err = r.stopped
		case commits:
			err = cmp.Or(r.stopped, r.CheckCommit())
		}
	})
	return err
}
