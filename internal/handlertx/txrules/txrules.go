// Package txrules has the rules that steps and commands impose on a handler's transaction, beyond those of package txguard.
//
// Each function that takes a txguard.Caller accepts nil. It restricts and records nothing if that caller is nil or has returned.
package txrules

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/tables/steprow"
)

// Rules implements txguard.Rules for one transaction. The zero value suits a transaction without earlier attempts.
type Rules struct {
	hasSteps  *atomic.Bool // may be nil
	functions stepFunctions
	answers   sync.Map // see Answers

	// The guard's mutex protects the remaining fields. The owner may read the exported ones after the guard has ended.

	// Unreached has the earlier calls that the handler has passed to neither Do nor Undo.
	Unreached []EarlierCall
	// RanStep means that the handler has passed any step to Do or Undo.
	RanStep bool

	open    []openStep        // in the order of their failures
	stopped error             // the first error that rejects all further calls, and the commit
	first   []string          // see ExpectFirst; the calls of a batch can have several names
	taken   map[string]string // the timer of each ID; see TakeID
}

// EarlierCall is a step that another attempt at a message has called, and that may be in effect.
type EarlierCall struct {
	MessageID string
	Step      steprow.StepID
}

// New returns the rules for an attempt at ms. It ignores the calls of other messages. hasSteps is set by the first step.
func New(ms []*consumer.Message, calls []EarlierCall, hasSteps *atomic.Bool) *Rules {
	r := &Rules{hasSteps: hasSteps}
	for _, call := range calls {
		if slices.ContainsFunc(ms, func(m *consumer.Message) bool { return m.ID == call.MessageID }) {
			r.Unreached = append(r.Unreached, call)
		}
	}
	return r
}

// update calls f with the rules of c locked, while c is running.
func update(c *txguard.Caller, f func(*Rules)) {
	_ = c.WhileRunning(func(s txguard.State) error {
		f(s.Rules.(*Rules))
		return nil
	})
}

// rulesOf returns nil unless c is running.
func rulesOf(c *txguard.Caller) *Rules {
	r, _ := c.State().Rules.(*Rules)
	return r
}

var errStepAhead = consumer.Permanent(errors.New("command.Call.Prepare must not run a step: make that call in Do"))

// Begin records that the handler has passed the step id to Do or Undo. It returns an error instead, and prevents the commit,
// in a batch of a consumer.Handler, and within command.Call.Prepare.
func Begin(c *txguard.Caller, id steprow.StepID) error {
	return c.WhileRunning(func(s txguard.State) error {
		if s.Suffix != "" {
			return errStepAhead
		}
		if s.Handler != nil {
			if err := s.Handler.BeginStep(s.Batched); err != nil {
				return err
			}
		}
		r := s.Rules.(*Rules)
		r.Unreached = slices.DeleteFunc(r.Unreached, func(call EarlierCall) bool { return call.Step == id })
		r.RanStep = true
		if r.hasSteps != nil {
			r.hasSteps.Store(true)
		}
		return nil
	})
}

// Answers returns the map in which package steps records what the transaction's handlers have asked for, or nil.
func Answers(c *txguard.Caller) *sync.Map {
	if r := rulesOf(c); r != nil {
		return &r.answers
	}
	return nil
}

// TakeID records that the handler uses an ID that was derived for a command. It reports whether c is running,
// and if so, whether the ID is new in its transaction. timer describes the command if it is one.
func TakeID(c *txguard.Caller, id, timer string) (running, isNew bool) {
	update(c, func(r *Rules) {
		if r.taken == nil {
			r.taken = map[string]string{}
		}
		_, taken := r.taken[id]
		running = true
		isNew = !taken
		if isNew {
			r.taken[id] = timer
		}
	})
	return running, isNew
}

// FreeIDs lets the handler take the IDs of a timer again, because it has canceled that timer.
func FreeIDs(c *txguard.Caller, timer string) {
	update(c, func(r *Rules) { maps.DeleteFunc(r.taken, func(_, t string) bool { return t == timer }) })
}
