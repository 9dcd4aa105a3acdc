package memory

import (
	"context"
	"strconv"
	"sync"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// queue is an ordered log of messages. At most one stream, its owner, reads it at a time.
type queue struct {
	name     string
	prefix   string        // of positions
	count    func(n int)   // Broker.count
	free     chan struct{} // holds a token while the queue has no owner
	notEmpty chan struct{} // wakes stream.Next

	mu      sync.Mutex
	owner   *stream
	entries []*consumer.Message // as published; nil once acknowledged
	base    int64               // the offset of entries[0], the first that is not acknowledged
	next    int64               // the offset to deliver next
	seen    int64               // lower offsets are redeliveries
}

func newQueue(i int, count func(int)) *queue {
	name := "memory/" + strconv.Itoa(i)
	q := &queue{
		name:     name,
		prefix:   name + "@",
		count:    count,
		free:     make(chan struct{}, 1),
		notEmpty: make(chan struct{}, 1),
	}
	q.free <- struct{}{}
	return q
}

func (q *queue) publish(m *consumer.Message) {
	q.mu.Lock()
	q.entries = append(q.entries, m)
	q.mu.Unlock()
	syncutil.Signal(q.notEmpty)
}

// open makes s the owner; the caller has taken the token from q.free. s begins
// with the first message that is not acknowledged.
func (q *queue) open(s *stream) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.owner = s
	q.seen = max(q.seen, q.next)
	q.next = q.base
}

// release ends s, and frees the queue if s still owns it.
func (q *queue) release(s *stream) {
	q.mu.Lock()
	owned := q.owner == s
	if owned {
		q.owner = nil
	}
	q.mu.Unlock()
	s.cancel()
	if owned {
		q.free <- struct{}{}
	}
}

// disconnect releases the current owner.
func (q *queue) disconnect() {
	q.mu.Lock()
	s := q.owner
	q.mu.Unlock()
	if s != nil {
		q.release(s)
	}
}

// take returns up to n messages for s. It does not block.
func (q *queue) take(s *stream, n int) []*consumer.Message {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.owner != s {
		return nil
	}
	end := q.base + int64(len(q.entries))
	var ms []*consumer.Message
	for ; q.next < end && len(ms) < n; q.next++ {
		m := q.entries[q.next-q.base]
		if m == nil {
			continue
		}
		if ms == nil {
			ms = make([]*consumer.Message, 0, min(int64(n), end-q.next))
		}
		ms = append(ms, q.deliver(s, m))
	}
	return ms
}

// deliver makes the delivery of the message at q.next.
func (q *queue) deliver(s *stream, m *consumer.Message) *consumer.Message {
	d := &delivery{message: *m, id: m.ID, stream: s, offset: q.next}
	var position [32]byte
	d.message.Position = string(strconv.AppendInt(append(position[:0], q.prefix...), q.next, 10))
	d.message.Redelivered = q.next < q.seen
	d.message.Attempt = 1
	d.message.Raw = d
	return &d.message
}

// ack settles ms. If s no longer owns the queue, it does nothing and returns false.
func (q *queue) ack(s *stream, ms []*consumer.Message) bool {
	q.mu.Lock()
	if q.owner != s {
		q.mu.Unlock()
		return false
	}
	n := 0
	for _, m := range ms {
		if i := m.Raw.(*delivery).offset - q.base; i >= 0 && q.entries[i] != nil {
			q.entries[i] = nil
			n++
		}
	}
	for len(q.entries) > 0 && q.entries[0] == nil {
		q.entries = q.entries[1:]
		q.base++
	}
	q.next = max(q.next, q.base)
	q.mu.Unlock()
	q.count(-n)
	return true
}

// run repeatedly acquires and serves q until ctx is canceled or serve fails.
func (q *queue) run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-q.free:
		}
		if ctx.Err() != nil { // both were ready
			q.free <- struct{}{}
			return nil
		}
		if err := q.serve(ctx, serve); err != nil {
			return err
		}
	}
}

// serve calls serve with a new stream, and releases the queue afterward.
func (q *queue) serve(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &stream{queue: q, done: ctx.Done(), cancel: cancel}
	q.open(s)
	defer q.release(s)
	return serve(ctx, s)
}
