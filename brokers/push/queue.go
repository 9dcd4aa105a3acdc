package push

import (
	"context"
	"io"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// Further calls block while this many messages, or bodies of this size, wait for the runner.
const (
	backlog      = 256
	backlogBytes = 512 << 10
)

// call identifies one call of Deliver or Submit.
type call struct{ done func(index int, err error) }

type item struct {
	message consumer.Message
	call    *call
	index   int
}

// queue holds a stream's unsettled messages. It is the consumer.Stream that the runner reads.
type queue struct {
	name              string
	stopping          <-chan struct{}
	adding            chan struct{} // a lock that admits blocked callers in their order
	notEmpty, notFull chan struct{}
	acks              sync.WaitGroup

	mu      sync.Mutex
	waiting []*item
	taken   map[*consumer.Message]*item // nil after close
	added   int
}

func newQueue(name string, stopping <-chan struct{}) *queue {
	return &queue{
		name:     name,
		stopping: stopping,
		taken:    map[*consumer.Message]*item{},
		adding:   make(chan struct{}, 1),
		notEmpty: make(chan struct{}, 1),
		notFull:  make(chan struct{}, 1),
	}
}

// err returns io.EOF if the stream is stopping, and otherwise ctx's error.
func (q *queue) err(ctx context.Context) error {
	if syncutil.Closed(q.stopping) {
		return io.EOF
	}
	return ctx.Err()
}

// lockWhen waits until ready returns true. It holds q.mu if it returns nil.
func (q *queue) lockWhen(ctx context.Context, changed <-chan struct{}, ready func() bool) error {
	for {
		q.mu.Lock()
		err := q.err(ctx)
		if err == nil && ready() {
			return nil
		}
		q.mu.Unlock()
		if err != nil {
			return err
		}
		select {
		case <-changed:
		case <-q.stopping:
		case <-ctx.Done():
		}
	}
}

func (q *queue) add(ctx context.Context, items []*item) error {
	select {
	case q.adding <- struct{}{}:
		defer func() { <-q.adding }()
	case <-ctx.Done():
		return q.err(ctx)
	}
	if err := q.lockWhen(ctx, q.notFull, q.hasRoom); err != nil {
		return err
	}
	defer q.mu.Unlock()
	for _, it := range items {
		q.added++
		if it.message.Position == "" {
			it.message.Position = q.name + " #" + strconv.Itoa(q.added)
		}
	}
	q.waiting = append(q.waiting, items...)
	syncutil.Signal(q.notEmpty)
	return nil
}

// hasRoom reports whether more messages may be added. The caller holds q.mu.
func (q *queue) hasRoom() bool {
	bytes := 0
	for _, it := range q.waiting {
		bytes += len(it.message.Body)
	}
	return len(q.waiting) < backlog && bytes < backlogBytes
}

// withdraw removes the messages of c that the runner has not taken.
func (q *queue) withdraw(c *call) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = slices.DeleteFunc(q.waiting, func(it *item) bool { return it.call == c })
	syncutil.Signal(q.notFull)
}

// close fails all remaining messages with err. The stream must be stopping.
func (q *queue) close(err error) {
	q.mu.Lock()
	left := slices.AppendSeq(q.waiting, maps.Values(q.taken))
	q.waiting = nil
	q.taken = nil
	q.mu.Unlock()
	for _, it := range left {
		it.call.done(it.index, err)
	}
	q.acks.Wait()
}

func (q *queue) Name() string { return q.name }

func (q *queue) Next(ctx context.Context, limit int) ([]*consumer.Message, error) {
	if err := q.lockWhen(ctx, q.notEmpty, func() bool { return len(q.waiting) > 0 }); err != nil {
		return nil, err
	}
	defer q.mu.Unlock()
	ms := make([]*consumer.Message, min(limit, len(q.waiting)))
	for i, it := range q.waiting[:len(ms)] {
		ms[i] = &it.message
		q.taken[&it.message] = it
	}
	clear(q.waiting[:len(ms)])
	q.waiting = q.waiting[len(ms):]
	syncutil.Signal(q.notFull)
	return ms, nil
}

func (q *queue) Ack(_ context.Context, ms ...*consumer.Message) error {
	q.mu.Lock()
	if q.taken == nil {
		q.mu.Unlock()
		return ErrStopped
	}
	items := make([]*item, 0, len(ms))
	for _, m := range ms {
		if it, ok := q.taken[m]; ok {
			delete(q.taken, m)
			items = append(items, it)
		}
	}
	q.acks.Add(1)
	defer q.acks.Done()
	q.mu.Unlock()
	for _, it := range items {
		it.call.done(it.index, nil)
	}
	return nil
}
