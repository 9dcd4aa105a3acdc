package commandlink

import "context"

// Batcher is a handler whose calls the runner can make at once for a batch, before any message uses the transaction. M is
// *consumer.Message. The runner does not look behind a wrapper, because the wrapper could reject the message or change its context.
type Batcher[Tx, M any] interface {
	// Batches reports whether the other methods may be used.
	Batches() bool
	// PlaceOf returns how m takes part in a batch.
	PlaceOf(m M) Place
	// CallAhead makes the call of a message with the place CallsAhead, and returns the rest of its handler.
	// It is called concurrently for the messages of a batch.
	CallAhead(ctx context.Context, m M) (Booking[Tx], error)
}

// Booking records the outcome of a call in the transaction of its batch.
type Booking[Tx any] func(ctx context.Context, tx Tx) error

// Place is how a message takes part in a batch.
type Place uint8

const (
	// InTurn runs the whole handler when the earlier ones of the batch have returned.
	InTurn Place = iota
	// CallsAhead runs only its Booking then.
	CallsAhead
	// Alone needs a transaction of its own.
	Alone
)

// BatcherOf returns handler as a Batcher, or nil.
func BatcherOf[Tx, M, H any](handler H) Batcher[Tx, M] {
	if b, ok := any(handler).(Batcher[Tx, M]); ok && b.Batches() {
		return b
	}
	return nil
}
