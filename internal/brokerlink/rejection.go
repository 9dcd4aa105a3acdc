package brokerlink

import (
	"errors"

	"github.com/ackafter/ackafter/internal/util/unwrap"
)

// This file tells a dispatcher which failed events an operator can repair. It marks the errors of brokers.Rejected,
// and the publishers whose receivers belong to others.

type rejectedError struct{ error }

func (e *rejectedError) Unwrap() error { return e.error }

// MarkRejected returns a rejection with the text of err.
func MarkRejected(err error) error { return &rejectedError{err} }

// IsRejected reports whether err is or wraps a result of [MarkRejected].
func IsRejected(err error) bool {
	var rejected *rejectedError
	return errors.As(err, &rejected)
}

// HasForeignReceivers reports whether publisher, or one that it wraps, sends to receivers that no operator of this service can
// repair, such as the endpoints of customers. An event for them is finally given up, even if later ones have its key.
func HasForeignReceivers[Publisher any](publisher Publisher) bool {
	p, ok := unwrap.Find[interface{ HasForeignReceivers() bool }](publisher)
	return ok && p.HasForeignReceivers()
}
