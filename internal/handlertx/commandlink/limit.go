package commandlink

import "time"

// LimitedError is the error of a call that gives up once its message has been failing for Limit. The runner then makes an
// attempt at that time, whatever its schedule says.
type LimitedError struct {
	Limit time.Duration
	Err   error
}

// Error returns the text of e.Err.
func (e *LimitedError) Error() string { return e.Err.Error() }

// Unwrap returns e.Err.
func (e *LimitedError) Unwrap() error { return e.Err }
