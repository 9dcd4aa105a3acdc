package steps

import (
	"context"
	"errors"

	"github.com/ackafter/ackafter/internal/tracing/steptrace"
)

// keyedFunc is a call, compensation or lookup that returns its result as JSON.
type keyedFunc = func(ctx context.Context, key string) ([]byte, error)

// traceEntry tells a test kit that Do or Undo has begun.
func (s *step) traceEntry(kind steptrace.Kind) {
	if s.tracer != nil {
		s.tracer.Enter(s.describe(kind, ""))
	}
}

// traced lets a test kit observe f. Outside the kits, it returns f itself.
func (s *step) traced(kind steptrace.Kind, f keyedFunc) keyedFunc {
	if s.tracer == nil {
		return f
	}
	return func(ctx context.Context, key string) (result []byte, err error) {
		injected := s.tracer.Run(ctx, s.describe(kind, key), func(ctx context.Context) steptrace.Outcome {
			result, err = f(ctx, key)
			return outcomeOf(err)
		})
		if injected != nil {
			return nil, NotSent(injected)
		}
		return result, err
	}
}

func (s *step) describe(kind steptrace.Kind, key string) steptrace.Func {
	return steptrace.Func{
		StepID:          s.id,
		Kind:            kind,
		Key:             key,
		WithoutKeys:     s.keyLifetime <= 0,
		HasLookup:       s.lookup != nil,
		ReplaysRefusals: s.replaysRefusals,
		ReuseOutcome:    s.reuseOutcome,
		WithinRetention: s.withinRetention,
	}
}

func outcomeOf(err error) steptrace.Outcome {
	switch {
	case err == nil:
		return steptrace.Succeeded
	case errors.Is(err, ErrRefused):
		return steptrace.Refused
	case nothingSent(err):
		return steptrace.NotSent
	}
	return steptrace.Unknown
}
