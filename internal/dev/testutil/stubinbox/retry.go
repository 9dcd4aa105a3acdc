package stubinbox

import (
	"context"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

type (
	// Poller is an argument of consumer.Inbox.RetrySession.
	Poller = inboxlink.Poller[consumer.Failure]
	// RetrySession is the result of consumer.Inbox.RetrySession.
	RetrySession[Tx any] = inboxlink.RetrySession[Tx, consumer.Failure]
	// Apply is the callback of RetrySession.Retry that handles a batch.
	Apply[Tx any] = func(ctx context.Context, tx Tx, batch []consumer.Failure) error
	// Dispose is the callback of RetrySession.Retry that follows the failure of one message.
	Dispose = inboxlink.DisposeFunc[consumer.Failure]
	// Result is the result of RetrySession.Retry.
	Result = inboxlink.Result[consumer.Failure]
)

// RetryFunc is a RetrySession that keeps nothing between its calls.
type RetryFunc[Tx any] func(ctx context.Context, limits inboxlink.Limits, apply Apply[Tx], dispose Dispose) Result

// Retry implements inboxlink.RetrySession.
func (f RetryFunc[Tx]) Retry(ctx context.Context, limits inboxlink.Limits, apply Apply[Tx], dispose Dispose) Result {
	return f(ctx, limits, apply, dispose)
}

// Close implements inboxlink.RetrySession.
func (RetryFunc[Tx]) Close(context.Context) {}

// RetryOne retries one message under a lease, without a runner. It returns that message, or nil if it has taken none,
// and the error of the result.
func RetryOne[Tx any](ctx context.Context, in consumer.Inbox[Tx], subscriber string,
	apply func(context.Context, Tx, consumer.Failure) error, dispose Dispose) (*consumer.Failure, error) {
	s := in.RetrySession(subscriber, Poller{})
	defer s.Close(ctx)
	res := s.Retry(ctx, inboxlink.Limits{}, func(ctx context.Context, tx Tx, batch []consumer.Failure) error { return apply(ctx, tx, batch[0]) }, dispose)
	if len(res.Batch) == 0 {
		return nil, res.Err
	}
	return &res.Batch[0], res.Err
}
