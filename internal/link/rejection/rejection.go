// Package rejection marks the errors of brokers.Rejected, so that a dispatcher can recognize them.
package rejection

import "errors"

type rejectedError struct{ error }

func (e *rejectedError) Unwrap() error { return e.error }

// Mark returns a rejection with the text of err.
func Mark(err error) error { return &rejectedError{err} }

// Is reports whether err is or wraps a result of [Mark].
func Is(err error) bool {
	var rejected *rejectedError
	return errors.As(err, &rejected)
}
