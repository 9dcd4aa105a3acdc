package memory

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// errLost is what Ack returns once another stream may own the messages.
var errLost = errors.New("memory: the stream was lost, and its messages will be redelivered")

// stream reads one queue while it owns it. The messages stay in the queue.
type stream struct {
	queue  *queue
	done   <-chan struct{}    // closed when Next must return io.EOF
	cancel context.CancelFunc // closes done and cancels serve's context
}

// delivery is the Message.Raw by which Ack identifies a message.
type delivery struct {
	message consumer.Message
	id      string // as published
	stream  *stream
	offset  int64
}

func (s *stream) Name() string { return s.queue.name }

func (s *stream) Next(ctx context.Context, n int) ([]*consumer.Message, error) {
	ms, err := syncutil.Next(ctx, s.done, s.queue.notEmpty, func() []*consumer.Message { return s.queue.take(s, max(n, 1)) })
	if errors.Is(err, io.EOF) {
		syncutil.Signal(s.queue.notEmpty) // the token may have been meant for the next owner
	}
	return ms, err
}

func (s *stream) Ack(ctx context.Context, ms ...*consumer.Message) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	for _, m := range ms {
		if d, ok := m.Raw.(*delivery); !ok || d.stream != s {
			return fmt.Errorf("memory: the message at %s was not delivered by this stream", m.Position)
		}
	}
	if !s.queue.ack(s, ms) {
		return errLost
	}
	return nil
}
