package sourcelink

import "context"

// Queue describes the queue behind one stream. Its functions are not nil, are safe for concurrent use, and do not block.
type Queue struct {
	// NearLimit reports whether the message with the given Raw has been delivered so often that the broker may soon delete it.
	NearLimit func(raw any) bool
}

type queueKey struct{}

// WithQueue returns the context for the call of serve. Unlike a method of the stream, it passes through every wrapper.
func WithQueue(ctx context.Context, q *Queue) context.Context {
	return context.WithValue(ctx, queueKey{}, q)
}

// QueueOf returns nil unless the source has described the stream's queue.
func QueueOf(ctx context.Context) *Queue {
	q, _ := ctx.Value(queueKey{}).(*Queue)
	return q
}
