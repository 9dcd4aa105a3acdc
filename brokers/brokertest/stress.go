package brokertest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// concurrentAcker reads streams and acknowledges from several goroutines in random order.
type concurrentAcker struct {
	mu      sync.Mutex
	order   []string        // bodies in order of first delivery
	seen    map[string]bool // the elements of order
	acked   map[string]bool // Ack returned nil; all other messages must be redelivered
	ended   <-chan struct{} // closed with the stream of the latest acknowledgement
	changed chan struct{}   // signaled after each update
}

func newConcurrentAcker() *concurrentAcker {
	return &concurrentAcker{seen: map[string]bool{}, acked: map[string]bool{}, changed: make(chan struct{}, 1)}
}

func (c *concurrentAcker) serve(ctx context.Context, s consumer.Stream) error {
	var acks sync.WaitGroup
	defer acks.Wait()
	for {
		ms, err := s.Next(ctx, 50)
		if err != nil {
			return checkNextError(ctx, s, err)
		}
		c.update(func() {
			c.ended = ctx.Done()
			for _, m := range ms {
				if body := string(m.Body); !c.seen[body] {
					c.seen[body] = true
					c.order = append(c.order, body)
				}
			}
		})
		rand.Shuffle(len(ms), func(i, j int) { ms[i], ms[j] = ms[j], ms[i] })
		for part := range slices.Chunk(ms, 10) {
			acks.Go(func() { c.ack(context.WithoutCancel(ctx), s, part) })
		}
	}
}

func (c *concurrentAcker) ack(ctx context.Context, s consumer.Stream, ms []*consumer.Message) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if s.Ack(ctx, ms...) != nil {
		return
	}
	c.update(func() {
		for _, m := range ms {
			c.acked[string(m.Body)] = true
		}
	})
}

func (c *concurrentAcker) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	syncutil.Signal(c.changed)
}

func (c *concurrentAcker) counts() (seen, acked int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.seen), len(c.acked)
}

// await waits until n different messages are acknowledged.
func (c *concurrentAcker) await(w *worker, n int, must string) {
	w.t.Helper()
	for seen, acked := c.counts(); acked < n; seen, acked = c.counts() {
		awaitFrom(w, c.changed, fmt.Sprintf("%s: %d came, and %d of them were acknowledged", must, seen, acked))
	}
}

func testFlood(t *testing.T, h Harness) {
	const keys, each = 20, 250
	c := newConcurrentAcker()
	w := startWith(t, h, c.serve)
	for i := range each / 10 { // while the source is running
		var ms []*consumer.Message
		for j := range 10 * keys {
			ms = append(ms, &consumer.Message{Key: fmt.Appendf(nil, "key-%d", j%keys), Body: fmt.Appendf(nil, "%d of key %d", i*10+j/keys, j%keys)})
		}
		h.publish(t, ms...)
	}
	c.await(w, keys*each, "everything that was published must be delivered, however much it is")
	w.stop()
	next := map[string]int{}
	for _, body := range c.order {
		var n int
		var key string
		if _, err := fmt.Sscanf(body, "%d of key %s", &n, &key); err != nil {
			t.Fatalf("%q was never sent", body)
		}
		if n != next[key] && !h.Features.Unordered {
			t.Fatalf("messages with one key must arrive in order: got %q, want %d", body, next[key])
		}
		next[key]++
	}
	requireNothingLeft(t, h, "what was acknowledged under load must not be delivered again")
}

func testFlapping(t *testing.T, h Harness) {
	const messages, losses = 300, 5
	c := newConcurrentAcker()
	w := startWith(t, h, c.serve)
	for i := range losses {
		h.publish(t, numberedFrom(i*messages/losses, messages/losses)...)
		c.await(w, i*messages/losses+1, "a stream that was lost must be followed by another, see consumer.Source")
		c.mu.Lock()
		ended := c.ended
		c.mu.Unlock()
		h.disconnect(t, ended) // with messages and acknowledgements in flight
	}
	c.await(w, messages, "a message that was under way when the stream was lost must be delivered again")
	h.publish(t, text("last")) // arrives after all redeliveries
	c.await(w, messages+1, "the source must go on after it has lost its stream several times")
	w.stop()
	requireNothingLeft(t, h, "what was acknowledged after the last loss of a stream must not be delivered again")
}

func testEndAnytime(t *testing.T, h Harness) {
	const messages = 200
	h.publish(t, numbered(messages)...)
	c := newConcurrentAcker()
	for moment, acked := 0, 0; acked < messages; moment++ { // the first run stops before any delivery
		w := startWith(t, h, c.serve)
		c.await(w, min(acked+7*moment, messages), "what was not acknowledged when Source.Run ended must be delivered to the next")
		w.stop()
		_, acked = c.counts()
	}
	w := startWith(t, h, c.serve)
	h.publish(t, text("last"))
	c.await(w, messages+1, "Source.Run may be called again and again, see consumer.Source")
	w.stop()
	requireNothingLeft(t, h, "what was acknowledged before Source.Run ended must not be delivered again")
}

func testSlowMessage(t *testing.T, h Harness) {
	const messages = 60
	h.publish(t, h.nonblocking(messages)...)
	w := start(t, h)
	slow := w.next()
	for range messages - 1 {
		ack(t, w.next()) // a slow message must not block the others, even with a small prefetch
	}
	ack(t, slow)
	w.stop()
	requireNothingLeft(t, h, "a message may be acknowledged long after those behind it, and counts then")
}

// requireNothingLeft fails if any earlier message is redelivered.
func requireNothingLeft(t *testing.T, h Harness, must string) {
	t.Helper()
	if came := drainBacklog(t, h); len(came) > 0 {
		t.Errorf("%s: %d came, among them %q", must, len(came), came[0])
	}
}

func numberedFrom(first, n int) []*consumer.Message { return numbered(first + n)[first:] }
