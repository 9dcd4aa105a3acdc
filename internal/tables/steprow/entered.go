package steprow

import "context"

// Source is who has given a step its result. An operator cannot see the step's type, so steps.Do and steps.Undo check
// an operator's result more thoroughly than a program's.
type Source uint8

// The sources of a result.
const (
	Program       Source = iota // the step's call, its Lookup, or a caller of steps.Resolve
	Entered                     // `ackafter steps resolve --strict=false`
	EnteredStrict               // `ackafter steps resolve`
)

// The error column records the [Source] after any error. These texts are stored data and must not change.
//
// EnteredNote ends the column unless the source is [Program], and NoteSeparator comes between it and earlier text.
// StrictNote comes before both for [EnteredStrict].
const (
	EnteredNote   = "result entered by an operator"
	NoteSeparator = "; "
	StrictNote    = " (strict)"
)

// ErrorSQL is the expression for the error column without the notes that only workers need.
const ErrorSQL = `nullif(regexp_replace(replace(error, '` + SentKeyNote + `', ''), '(^|( [(]strict[)])?` + NoteSeparator + `)` + EnteredNote + `$', ''), '')`

// EnteredNoteSQL is the expression for [EnteredNote] if the error column ends with it, and null otherwise.
const EnteredNoteSQL = `substring(error from '` + EnteredNote + `$')`

// OverdueOrFailed is the condition that an unfinished step is not simply running. A compensation records its progress
// in the error column, so those texts do not count as a failure.
const OverdueOrFailed = `((busy_until < now()) is not false or ` + ErrorSQL + ` !~ '^compensation (due|sent with the key [^:]*)$')`

// InProgress is the condition that a worker is making the call of an unfinished step. A repeated call keeps the error of
// the one before, so only its mark shows it.
const InProgress = `((released_until > now()) is true or (released_by is null and ` + OverdueOrFailed + ` is not true))`

// Resolution is what the CLI tells steps.Resolve. The zero value describes a program's call.
type Resolution struct {
	Source Source
	// Booked means that the operator has booked the result by hand. A failed message of the step may then commit without reaching it.
	Booked bool
}

type resolutionKey struct{}

// WithResolution returns the context for a call of steps.Resolve.
func WithResolution(ctx context.Context, r Resolution) context.Context {
	return context.WithValue(ctx, resolutionKey{}, r)
}

// ResolutionOf returns the value of [WithResolution], or the zero value.
func ResolutionOf(ctx context.Context) Resolution {
	r, _ := ctx.Value(resolutionKey{}).(Resolution)
	return r
}
