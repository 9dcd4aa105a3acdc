package steprow

import "context"

type enteredKey struct{}

// WithEnteredResult marks ctx for a call of steps.Resolve whose result an operator has entered. The operator
// cannot see the step's type, so steps.Do and steps.Undo check such a result more strictly than a program's.
func WithEnteredResult(ctx context.Context) context.Context {
	return context.WithValue(ctx, enteredKey{}, true)
}

// HasEnteredResult reports whether ctx is from [WithEnteredResult].
func HasEnteredResult(ctx context.Context) bool { return ctx.Value(enteredKey{}) != nil }
