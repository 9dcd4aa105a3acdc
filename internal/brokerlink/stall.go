package brokerlink

import "time"

// StallWatcher is a stream that itself reports a stall if its oldest message is not settled.
type StallWatcher interface {
	// ExcuseWaits gives the stream a function that returns the time until which that message has only waited behind
	// other streams, or the zero time. The function is safe for concurrent use, and does not call the stream.
	ExcuseWaits(until func() time.Time)
}
