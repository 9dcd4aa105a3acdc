package push

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// Stream is a sequence of messages with one owner. Create it with [Source.Open]. It is safe for
// concurrent use.
type Stream struct {
	source   *Source
	queue    *queue
	stop     context.CancelFunc
	reject   func(error)     // reports an invalid message to the source
	shutdown <-chan struct{} // closed when the whole source stops
	ended    chan struct{}   // closed when every message has its result
}

// newStream returns a stream and the context with which to serve it.
func newStream(run context.Context, source *Source, name string, reject func(error)) (*Stream, context.Context) {
	ctx, stop := context.WithCancel(run)
	return &Stream{source: source, queue: newQueue(name, ctx.Done()), stop: stop, reject: reject, shutdown: run.Done(), ended: make(chan struct{})}, ctx
}

// Deliver returns nil once each message is committed, known as a duplicate, or set aside.
// Otherwise it returns an [*Error], which wraps [ErrStopped] or ctx's error. If a message is nil or
// has no usable ID ([consumer.ErrNoID]), Deliver fails at once and handles none of ms. If
// Config.Loop is set, the runner then stops with that error.
//
// If ctx is canceled because the runner shuts down, Deliver waits for the running handlers,
// so that their messages can still be acknowledged.
func (st *Stream) Deliver(ctx context.Context, ms ...*consumer.Message) error {
	settled := make([]atomic.Bool, len(ms))
	finished := make(chan struct{})
	var count atomic.Int64
	c := &call{done: func(i int, err error) {
		settled[i].Store(err == nil)
		if err == nil && count.Add(1) == int64(len(settled)) {
			close(finished)
		}
	}}
	err := st.submit(ctx, c, ms)
	if err == nil && len(ms) > 0 {
		err = st.wait(ctx, c, finished)
	}
	if err == nil || syncutil.Closed(finished) {
		return nil
	}
	e := &Error{Settled: make([]bool, len(ms)), Err: err}
	for i := range settled {
		e.Settled[i] = settled[i].Load()
	}
	return e
}

func (st *Stream) wait(ctx context.Context, c *call, finished <-chan struct{}) error {
	select {
	case <-finished:
		return nil
	case <-st.ended:
	case <-ctx.Done():
		if !syncutil.Closed(st.shutdown) || !errors.Is(ctx.Err(), context.Canceled) {
			st.queue.withdraw(c)
			return st.source.waitError(ctx.Err())
		}
		select {
		case <-finished:
		case <-st.ended:
		}
	}
	return st.source.stopError()
}

// Submit queues all of ms in order, or none of them. It blocks only while the stream's backlog is
// full. If it returns nil, done is called once for each index of ms: with nil if that message
// may be acknowledged, and otherwise with [ErrStopped].
//
// The calls of done are concurrent and unordered. done must not block or call Close, because
// it runs on a worker that holds a database connection.
func (st *Stream) Submit(ctx context.Context, done func(i int, err error), ms ...*consumer.Message) error {
	if done == nil {
		return errors.New("push: Submit needs a done function")
	}
	return st.submit(ctx, &call{done}, ms)
}

func (st *Stream) submit(ctx context.Context, c *call, ms []*consumer.Message) error {
	items, err := st.newItems(c, ms)
	if err != nil {
		st.reject(err)
		return err
	}
	switch err := st.queue.add(ctx, items); {
	case errors.Is(err, io.EOF):
		return st.source.stopError()
	case err != nil:
		return st.source.waitError(err)
	}
	return nil
}

// newItems returns an error if any of ms is invalid.
func (st *Stream) newItems(c *call, ms []*consumer.Message) ([]*item, error) {
	items := make([]*item, len(ms))
	for i, m := range ms {
		if m == nil {
			return nil, fmt.Errorf("push: message %d is nil", i)
		}
		items[i] = &item{message: st.clone(m), index: i, call: c}
	}
	return items, st.source.checkIDs(items)
}

// clone copies m, because the runner overwrites its ID and may hold it after Deliver returns.
func (st *Stream) clone(m *consumer.Message) consumer.Message {
	c := *m
	cfg := &st.source.cfg
	c.Attempt = 1
	c.Hash = nil
	c.Redelivered = m.Redelivered || cfg.Redelivery != RedeliveryFlagged
	c.Key = bytes.Clone(m.Key)
	c.Body = bytes.Clone(m.Body)
	c.Headers = slices.Clone(m.Headers)
	for i, h := range c.Headers {
		c.Headers[i].Value = bytes.Clone(h.Value)
	}
	if c.Body == nil && !cfg.Tombstones {
		c.Body = []byte{}
	}
	return c
}

// Stopping returns a channel that is closed when the stream accepts no more messages.
func (st *Stream) Stopping() <-chan struct{} { return st.queue.stopping }

// Close lets running handlers finish within the runner's DrainTimeout, and fails all other
// messages with [ErrStopped]. It returns after the last call of a done function. It may be
// called more than once.
func (st *Stream) Close() {
	st.stop()
	<-st.ended
}

// end is called when the runner has finished with the stream.
func (st *Stream) end() {
	st.stop()
	st.queue.close(st.source.stopError())
	close(st.ended)
}
