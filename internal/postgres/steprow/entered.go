package steprow

import "context"

// EnteredNote ends the error column of a step whose result an operator has entered in the CLI. NoteSeparator comes between
// it and an error. Both are stored data and must not change. A release before 1.0 takes the note for a part of the error,
// and so at worst asks an operator about a compensation that is due.
const (
	EnteredNote   = "result entered by an operator"
	NoteSeparator = "; "
)

// ErrorSQL is the expression for the error column without [EnteredNote].
const ErrorSQL = `case when error = '` + EnteredNote + `' then null else regexp_replace(error, '` + NoteSeparator + EnteredNote + `$', '') end`

type enteredKey struct{}

// WithEnteredResult marks ctx for a call of steps.Resolve whose result an operator has entered. The operator
// cannot see the step's type, so steps.Do and steps.Undo check such a result more strictly than a program's.
func WithEnteredResult(ctx context.Context) context.Context {
	return context.WithValue(ctx, enteredKey{}, true)
}

// HasEnteredResult reports whether ctx is from [WithEnteredResult].
func HasEnteredResult(ctx context.Context) bool { return ctx.Value(enteredKey{}) != nil }
