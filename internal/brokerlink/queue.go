package brokerlink

import "context"

// Queue describes the queue behind one stream. Its functions may be nil, are safe for concurrent use, and do not block.
type Queue struct {
	// NearLimit reports whether the message with the given Raw has been delivered so often that the broker may soon delete it.
	NearLimit func(raw any) bool
	// Consumers returns how many consumers the broker has last counted on the queue, or zero if that is unknown, and how many
	// this stream has.
	Consumers func() (all, own int)
	// RefuseRunnerKey is set if the broker keeps only the order of the keys that the source sets. A runner that keeps order
	// calls it for each message that gets its key from consumer.Config.Key, and leaves that message unsettled.
	RefuseRunnerKey func()
}

type queueKey struct{}

// WithQueue returns the context for the call of serve. Unlike a method of the stream, it passes through every wrapper.
func WithQueue(ctx context.Context, q Queue) context.Context {
	return context.WithValue(ctx, queueKey{}, q)
}

// QueueOf returns the zero value unless the source has described the stream's queue.
func QueueOf(ctx context.Context) Queue {
	q, _ := ctx.Value(queueKey{}).(Queue)
	return q
}

// KeyRefuser is a stream whose broker may give the messages of one key to several workers; see consumer.Stream.
type KeyRefuser interface {
	RefuseKey() bool
}
