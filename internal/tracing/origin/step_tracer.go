package origin

import "context"

// This file shows the test kits what a handler's steps do. Only a store on the pool of a kit has a [StepTracer].

// StepKind is a function that takes part in a step.
type StepKind int

// The first two kinds are functions of package steps, and the others are the user's.
const (
	StepDo StepKind = iota + 1
	StepUndo
	StepCall
	StepCompensation
	StepLookup // of a call or of a compensation
)

// StepOutcome is what a function of the user has reported.
type StepOutcome int

// The zero StepOutcome also stands for a function that has not returned.
const (
	StepUnknown   StepOutcome = iota // an unmarked error
	StepSucceeded                    // no error
	StepRefused                      // steps.Refuse
	StepNotSent                      // steps.NotSent
)

// StepID identifies a step.
type StepID struct{ Scope, ScopeID, Name string }

// StepFunc describes one run of a function.
type StepFunc struct {
	StepID
	Kind StepKind
	Key  string // that a function of the user gets

	// These fields describe the options of the step.
	WithoutKeys, HasLookup, ReplaysRefusals, ReuseOutcome, WithinRetention bool
}

// StepTracer observes the steps of a store. It must be safe for concurrent use.
type StepTracer interface {
	// Enter is called when Do or Undo begins.
	Enter(f StepFunc)
	// Run runs a function of the user, by calling run. It may skip a lookup, which then finds nothing.
	// If it returns an error, it has not called run, and the function fails with that error as if nothing was sent.
	Run(ctx context.Context, f StepFunc, run func(context.Context) StepOutcome) error
}
