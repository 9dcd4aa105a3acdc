package provider

import (
	"context"
	"fmt"

	"github.com/ackafter/ackafter/internal/tracing/steptrace"
)

// Unreachable fails the steps that an [Outage] cannot reach, because they send no request through Env.HTTP, as with a
// fake of an SDK. Each such call or compensation fails in one attempt, without running. It serves one run at a time.
type Unreachable struct {
	known   map[function]bool // the run without faults has run them
	pending map[function]bool // they have not failed yet

	failing function // in the current attempt
	tries   int      // of that function; zero until one has failed
}

// function is the call or the compensation of the steps with one name.
type function struct {
	name string
	kind steptrace.Kind
}

func functionOf(f steptrace.Func) function { return function{f.Name, f.Kind} }

// maxFailingFuncs keeps a long loop of steps from outlasting the test.
const maxFailingFuncs = 12

var errUnreachable = fmt.Errorf("the test has made the provider unreachable: %w", context.DeadlineExceeded)

// NewUnreachable returns an Unreachable for the steps of a run without faults, or nil if it would fail none of them.
func NewUnreachable(baseline Log) *Unreachable {
	u := &Unreachable{known: map[function]bool{}, pending: map[function]bool{}}
	for _, s := range baseline.Steps {
		if s.Kind != steptrace.Call && s.Kind != steptrace.Compensation {
			continue
		}
		u.known[functionOf(s.Func)] = true
		sends := baseline.Calls.Has(func(c Call) bool { return c.Acts && c.Step.Number == s.Number })
		if !sends && len(u.pending) < maxFailingFuncs {
			u.pending[functionOf(s.Func)] = true
		}
	}
	if len(u.pending) == 0 {
		return nil
	}
	return u
}

// HasPending reports whether a function has not failed yet.
func (u *Unreachable) HasPending() bool { return len(u.pending) > 0 }

// beginAttempt ends the current failure. u may be nil.
func (u *Unreachable) beginAttempt() {
	if u != nil {
		u.tries = 0
	}
}

// decide returns the error of f, or nil if f must run.
func (u *Unreachable) decide(f steptrace.Func) error {
	switch current := functionOf(f); {
	case f.Kind == steptrace.Lookup:
		return nil
	case u.tries == 0 && u.pending[current]:
		delete(u.pending, current)
		u.failing = current
		u.tries++
		return errUnreachable
	case u.tries > 0 && u.tries < maxTries && current == u.failing: // a handler's own retries must not hide the failure
		u.tries++
		return errUnreachable
	case !u.known[current]: // only a failure causes it, so the user's fake may not expect it
		return errUnreachable
	}
	return nil
}
