// Package steptrace shows the test kits what a handler's steps do. Only a store on the pool of a kit has a [Tracer].
package steptrace

import (
	"context"

	"github.com/ackafter/ackafter/internal/tables/steprow"
)

// Kind is a function that takes part in a step.
type Kind int

// The first two kinds are functions of package steps, and the others are the user's.
const (
	Do Kind = iota + 1
	Undo
	Call
	Compensation
	Lookup // of a call or of a compensation
)

// Outcome is what a function of the user has reported.
type Outcome int

// The zero Outcome also stands for a function that has not returned.
const (
	Unknown   Outcome = iota // an unmarked error
	Succeeded                // no error
	Refused                  // steps.Refuse
	NotSent                  // steps.NotSent
)

// Func describes one run of a function.
type Func struct {
	steprow.StepID
	Kind Kind
	Key  string // that a function of the user gets

	// These fields describe the options of the step.
	WithoutKeys, HasLookup, ReplaysRefusals, ReuseOutcome, WithinRetention bool
}

// Tracer observes the steps of a store. It must be safe for concurrent use.
type Tracer interface {
	// Enter is called when Do or Undo begins.
	Enter(f Func)
	// Run runs a function of the user, by calling run. It may skip a lookup, which then finds nothing.
	// If it returns an error, it has not called run, and the function fails with that error as if nothing was sent.
	Run(ctx context.Context, f Func, run func(context.Context) Outcome) error
}
