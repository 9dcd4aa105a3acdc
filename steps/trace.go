package steps

import (
	"context"
	"errors"

	"github.com/ackafter/ackafter/internal/tracing/origin"
)

// keyedFunc is a call, compensation or lookup that returns its result as JSON.
type keyedFunc = func(ctx context.Context, key string) ([]byte, error)

// traceEntry tells a test kit that Do or Undo has begun.
func (s *step) traceEntry(kind origin.StepKind) {
	if s.tracer != nil {
		s.tracer.Enter(s.describe(kind, ""))
	}
}

// traced lets a test kit observe f. Outside the kits, it returns f itself.
func (s *step) traced(kind origin.StepKind, f keyedFunc) keyedFunc {
	if s.tracer == nil {
		return f
	}
	return func(ctx context.Context, key string) (result []byte, err error) {
		injected := s.tracer.Run(ctx, s.describe(kind, key), func(ctx context.Context) origin.StepOutcome {
			result, err = f(ctx, key)
			return outcomeOf(err)
		})
		if injected != nil {
			return nil, NotSent(injected)
		}
		return result, err
	}
}

func (s *step) describe(kind origin.StepKind, key string) origin.StepFunc {
	id := origin.StepID{Scope: s.id.scope, ScopeID: s.id.scopeID, Name: s.id.step}
	return origin.StepFunc{
		StepID:          id,
		Kind:            kind,
		Key:             key,
		WithoutKeys:     s.keyLifetime <= 0,
		HasLookup:       s.lookup != nil,
		ReplaysRefusals: s.replaysRefusals,
		ReuseOutcome:    s.reuseOutcome,
		WithinRetention: s.withinRetention,
	}
}

func outcomeOf(err error) origin.StepOutcome {
	switch {
	case err == nil:
		return origin.StepSucceeded
	case errors.Is(err, ErrRefused):
		return origin.StepRefused
	case nothingSent(err):
		return origin.StepNotSent
	}
	return origin.StepUnknown
}
