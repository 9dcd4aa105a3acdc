package sourcelink

import "context"

// Queue describes the queue behind one stream. Its functions may be nil, are safe for concurrent use, and do not block.
type Queue struct {
	// NearLimit reports whether the message with the given Raw has been delivered so often that the broker may soon delete it.
	NearLimit func(raw any) bool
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
