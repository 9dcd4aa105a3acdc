// Package memory provides an in-process broker for tests and examples.
//
// Like a real broker, it delivers messages in order and redelivers unacknowledged messages after a
// disconnect. It stores nothing on disk, so all messages are lost when the process exits.
package memory

import (
	"bytes"
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/ackafter/ackafter/consumer"
)

// Config configures a [Broker]. The zero value is valid.
type Config struct {
	// Streams is the number of streams, which act like Kafka partitions. Less than one means one.
	Streams int
}

// Broker is a [consumer.Source] that holds published messages until they are acknowledged. It is
// safe for concurrent use. Create it with [New] or [NewWithConfig]; the zero value is invalid.
type Broker struct {
	seed       maphash.Seed
	queues     []*queue
	roundRobin atomic.Uint64 // selects the queue for messages without a key

	mu      sync.Mutex
	pending int           // published and not acknowledged
	drained chan struct{} // closed when pending reaches zero; nil while it is zero
}

// New returns an empty broker with one stream.
func New() *Broker { return NewWithConfig(Config{}) }

// NewWithConfig returns an empty broker.
func NewWithConfig(c Config) *Broker {
	b := &Broker{seed: maphash.MakeSeed()}
	for i := range max(c.Streams, 1) {
		b.queues = append(b.queues, newQueue(i, b.count))
	}
	return b
}

// Validate returns an error unless b was created by [New] or [NewWithConfig].
func (b *Broker) Validate() error {
	if b == nil || b.queues == nil {
		return errors.New("memory: create the broker with New or NewWithConfig")
	}
	return nil
}

// System returns "memory".
func (b *Broker) System() string { return "memory" }

// Publish appends copies of ms to their streams, in order. Messages with one
// key go to the same stream; those without are spread evenly. The broker
// fills in Position, Redelivered, Attempt and Raw when it delivers.
func (b *Broker) Publish(ms ...*consumer.Message) {
	b.count(len(ms))
	for _, m := range ms {
		b.queueOf(m.Key).publish(clone(m))
	}
}

func (b *Broker) queueOf(key []byte) *queue {
	n := uint64(len(b.queues))
	if len(key) == 0 {
		return b.queues[b.roundRobin.Add(1)%n]
	}
	return b.queues[maphash.Bytes(b.seed, key)%n]
}

// Disconnect simulates a lost connection: every stream ends, and its Ack returns an error.
// Unacknowledged messages are redelivered first and in order on new streams, either to a standby
// Run or to the same Run after its serve returns.
func (b *Broker) Disconnect() {
	for _, q := range b.queues {
		q.disconnect()
	}
}

// Drained waits until every published message is acknowledged. If ctx is done first, it returns
// ctx.Err().
func (b *Broker) Drained(ctx context.Context) error {
	b.mu.Lock()
	drained := b.drained
	b.mu.Unlock()
	if drained == nil {
		return nil
	}
	select {
	case <-drained:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// count adds n, which may be negative, to the pending messages.
func (b *Broker) count(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pending += n
	if b.pending > 0 && b.drained == nil {
		b.drained = make(chan struct{})
	} else if b.pending == 0 && b.drained != nil {
		close(b.drained)
		b.drained = nil
	}
}

// clone copies m and its byte slices, which the caller may reuse.
func clone(m *consumer.Message) *consumer.Message {
	c := *m
	c.Key = bytes.Clone(m.Key)
	c.Body = bytes.Clone(m.Body)
	c.Headers = slices.Clone(m.Headers)
	for i := range c.Headers {
		c.Headers[i].Value = bytes.Clone(c.Headers[i].Value)
	}
	return &c
}

// Run implements [consumer.Source]. It serves every unowned stream until ctx is canceled or serve
// returns an error. Several Run calls may share a broker: each stream has one owner at a time, and
// the others stand by.
func (b *Broker) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	if err := b.Validate(); err != nil {
		return err
	}
	running, ctx := errgroup.WithContext(ctx)
	for _, q := range b.queues {
		running.Go(func() error { return q.run(ctx, serve) })
	}
	return running.Wait()
}
