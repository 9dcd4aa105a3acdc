package brokerlink

import "time"

// This file lets a local consumer tell a new timer from a copy of one that has run.
//
// A timer cannot run before a dispatcher has moved it to the outbox. If its ID was processed before that
// time, the record therefore belongs to another event, and skipping the timer would lose it.

// FiredHeader has the time of that move, in RFC 3339. A dispatcher adds it only for a local destination,
// whose records have the same clock and are restored with the timer. It is stored data.
const FiredHeader = "ackafter-fired"

// FiredAt returns the time in the value of [FiredHeader], or false if value is empty or invalid.
func FiredAt(value string) (at time.Time, ok bool) {
	if value == "" { // the common case, for which Parse would allocate an error
		return at, false
	}
	at, err := time.Parse(time.RFC3339Nano, value)
	return at, err == nil
}
