package brokertest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/ackafter/ackafter/consumer"
)

// delivery is a message with the stream that delivered it.
type delivery struct {
	*consumer.Message
	stream consumer.Stream
	ended  <-chan struct{} // closed when serve's context is canceled
}

// worker runs a source and forwards its deliveries to the test.
type worker struct {
	t      *testing.T
	cancel context.CancelFunc
	got    chan delivery
	done   chan struct{} // closed when Run has returned
	err    error         // Run's result
}

// start runs the source and forwards every message to next.
func start(t *testing.T, h Harness) *worker {
	t.Helper()
	got := make(chan delivery)
	w := startWith(t, h, func(ctx context.Context, s consumer.Stream) error {
		for {
			ms, err := s.Next(ctx, 10)
			if err != nil {
				return checkNextError(ctx, s, err)
			}
			for _, m := range ms {
				select {
				case got <- delivery{m, s, ctx.Done()}:
				case <-ctx.Done():
					return nil
				}
			}
		}
	})
	w.got = got
	return w
}

// startWith runs the source with a custom serve function.
func startWith(t *testing.T, h Harness, serve func(context.Context, consumer.Stream) error) *worker {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	w := &worker{t: t, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(w.done)
		w.err = h.Source.Run(ctx, serve)
	}()
	t.Cleanup(w.end)
	return w
}

// startWithOne publishes one message and runs the source. Each stream ends with the result of handle for its first delivery.
func startWithOne(t *testing.T, h Harness, handle func(delivery) error) *worker {
	t.Helper()
	h.publish(t, numbered(1)...)
	return startWith(t, h, func(ctx context.Context, s consumer.Stream) error {
		ms, err := s.Next(ctx, 1)
		if err != nil {
			return checkNextError(ctx, s, err)
		}
		return handle(delivery{ms[0], s, ctx.Done()})
	})
}

// checkNextError returns nil if the contract allows Next to return err.
func checkNextError(ctx context.Context, s consumer.Stream, err error) error {
	if errors.Is(err, io.EOF) || (ctx.Err() != nil && errors.Is(err, ctx.Err())) {
		return nil
	}
	return fmt.Errorf("stream %q: Next must return io.EOF at the end, or its context's error, see consumer.Stream; it returned: %w", s.Name(), err)
}

// next returns the next delivery.
func (w *worker) next() delivery {
	w.t.Helper()
	return awaitFrom(w, w.got, "a message must be delivered")
}

// take returns the next n deliveries.
func (w *worker) take(n int) []delivery {
	w.t.Helper()
	ds := make([]delivery, n)
	for i := range ds {
		ds[i] = w.next()
	}
	return ds
}

// end ends Run. It is idempotent.
func (w *worker) end() {
	w.t.Helper()
	w.cancel()
	await(w.t, w.done, "Source.Run must return after its context has ended and every serve has returned, see consumer.Source")
}

// stop ends Run, which must return nil.
func (w *worker) stop() {
	w.t.Helper()
	w.end()
	if w.err != nil {
		w.t.Fatalf("Source.Run must return nil after its context has ended, see consumer.Source; it returned: %v", w.err)
	}
}

// await waits for a value from c, or for c to be closed.
func await[T any](t *testing.T, c <-chan T, must string) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(timeout):
		t.Fatalf("not within %v: %s", timeout, must)
	}
	panic("unreachable")
}

// awaitFrom is await for a value that w sends while it is running.
func awaitFrom[T any](w *worker, c <-chan T, must string) T {
	w.t.Helper()
	select {
	case v := <-c:
		return v
	case <-w.done:
		w.t.Fatalf("Source.Run must serve until its context ends, see consumer.Source; it returned: %v", w.err)
	case <-time.After(timeout):
		w.t.Fatalf("not within %v: %s", timeout, must)
	}
	panic("unreachable")
}

// ack acknowledges d on its own stream.
func ack(t *testing.T, d delivery) {
	t.Helper()
	if err := d.stream.Ack(bounded(t), d.Message); err != nil {
		t.Fatalf("Stream.Ack must acknowledge a message of a stream that is alive; %s: %v", d.Position, err)
	}
}

// bounded returns a context for one operation.
func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

func (h Harness) publish(t *testing.T, ms ...*consumer.Message) {
	t.Helper()
	if err := h.Publish(bounded(t), ms...); err != nil {
		t.Fatalf("Harness.Publish: %v", err)
	}
}

// disconnect breaks the streams, and waits until the one whose context has the channel ended has noticed.
func (h Harness) disconnect(t *testing.T, ended <-chan struct{}) {
	t.Helper()
	if err := h.Disconnect(bounded(t)); err != nil {
		t.Fatalf("Harness.Disconnect: %v", err)
	}
	await(t, ended, "the context of serve must end when its stream is lost, see consumer.Stream")
}

// numbered returns n messages that share a key, and therefore a stream.
func numbered(n int) []*consumer.Message {
	ms := make([]*consumer.Message, n)
	for i := range ms {
		ms[i] = text(fmt.Sprintf("message %d", i))
	}
	return ms
}

// nonblocking is like numbered, but no message waits for the acknowledgement of another.
func (h Harness) nonblocking(n int) []*consumer.Message {
	ms := numbered(n)
	if h.Features.KeyBlocks {
		for i, m := range ms {
			m.Key = fmt.Append(nil, "key-", i)
		}
	}
	return ms
}

// text returns a message with the key of numbered.
func text(body string) *consumer.Message {
	return &consumer.Message{ID: body, Key: []byte("key"), Body: []byte(body)}
}

func bodies(ds []delivery) []string {
	all := make([]string, len(ds))
	for i, d := range ds {
		all[i] = string(d.Body)
	}
	return all
}
