package brokertest

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// entities is the number of keys. A runner needs failures of 50 to conclude that an outage is total.
const entities = 60

// keyOrigin is where the runner finds the key of a message.
type keyOrigin int

const (
	noKeys keyOrigin = iota
	fromSource
	fromHeader
	fromFunction
)

// service is the state of one case of RunReplicas. The body of a message is its number, which is also its ID.
type service[Tx any] struct {
	ReplicaHarness[Tx]
	t         *testing.T
	origin    keyOrigin // of the replicas that start next
	unordered bool      // likewise
	sent      int

	mu      sync.Mutex
	effects map[int]effect // by message number
}

// effect is the first success of a handler for a message.
type effect struct {
	place       int
	key, entity string
}

// condition is what the handler of a replica does.
type condition int32

const (
	working condition = iota
	sick              // it returns consumer.ErrOutage
	stuck             // it waits for another condition
)

// replica is a running runner.
type replica struct {
	condition atomic.Int32
	attempts  atomic.Int64
	source    consumer.Source
	health    func() consumer.Health
	cancel    context.CancelFunc
	done      chan struct{} // closed when Run has returned
	err       error         // Run's result
}

func (r *replica) become(c condition) { r.condition.Store(int32(c)) }

// attempt returns nil if the handler may succeed.
func (r *replica) attempt(ctx context.Context) error {
	r.attempts.Add(1)
	for condition(r.condition.Load()) == stuck {
		if !syncutil.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
	if condition(r.condition.Load()) == sick {
		return fmt.Errorf("the provider is unreachable: %w", consumer.ErrOutage)
	}
	return nil
}

func (r *replica) hasTried() bool { return r.attempts.Load() > 0 }

func (r *replica) isRunning() bool { return r.health().State == consumer.Running }

// isConnected reports whether the source has a stream, and reports no problem.
func (r *replica) isConnected() bool {
	reporter, ok := r.source.(consumer.HealthReporter)
	return len(r.health().Streams) > 0 && (!ok || reporter.Health() == nil)
}

// held returns the number of messages that the runner has in memory.
func (r *replica) held() (n int) {
	for _, stream := range r.health().Streams {
		n += stream.Held
	}
	return n
}

// refuses reports whether the runner has failed or waits, with the remedy for keys that cannot keep their order.
func (r *replica) refuses() bool {
	if syncutil.Closed(r.done) {
		return r.err != nil && strings.Contains(r.err.Error(), "Unordered")
	}
	return strings.Contains(r.health().Reason, "Unordered")
}

// start runs a replica until it is stopped or the test ends.
func (s *service[Tx]) start(c condition) *replica {
	s.t.Helper()
	r := &replica{source: s.NewSource(s.origin == fromSource), done: make(chan struct{})}
	r.become(c)
	cfg := consumer.Config[Tx]{
		Subscriber:   "brokertest",
		Source:       r.source,
		Inbox:        s.Inbox,
		Unordered:    s.unordered,
		MessageID:    func(m *consumer.Message) (string, error) { return string(m.Body), nil },
		DrainTimeout: 200 * time.Millisecond, // a stuck handler would use all of it
		Logger:       slog.New(slog.NewTextHandler(s.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
		Handler: consumer.HandlerFunc[Tx](func(ctx context.Context, _ Tx, m *consumer.Message) error {
			if err := r.attempt(ctx); err != nil {
				return err
			}
			return s.record(m)
		}),
	}
	if s.origin == fromFunction {
		cfg.Key = func(m *consumer.Message) []byte { return []byte(m.Headers.Get(EntityHeader)) }
	}
	runner, err := consumer.New(cfg)
	if err != nil {
		s.t.Fatal(err)
	}
	r.health = runner.Health
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	go func() {
		defer close(r.done)
		r.err = runner.Run(ctx)
	}()
	s.t.Cleanup(func() { s.stop(r) })
	return r
}

// stop is idempotent.
func (s *service[Tx]) stop(r *replica) {
	s.t.Helper()
	r.cancel()
	await(s.t, r.done, "a runner must stop")
}

func (s *service[Tx]) record(m *consumer.Message) error {
	number, err := strconv.Atoi(string(m.Body))
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, repeated := s.effects[number]; !repeated { // a transaction can fail after its handler
		s.effects[number] = effect{place: len(s.effects), key: string(m.Key), entity: m.Headers.Get(EntityHeader)}
	}
	return nil
}

func (s *service[Tx]) handled() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.effects)
}

// send publishes n messages.
func (s *service[Tx]) send(n int, origin keyOrigin) {
	s.t.Helper()
	ms := make([]*consumer.Message, n)
	for i := range ms {
		m := &consumer.Message{ID: strconv.Itoa(s.sent), Body: []byte(strconv.Itoa(s.sent))}
		entity := fmt.Append(nil, "account-", s.sent%entities)
		if origin != noKeys {
			m.Headers = consumer.Headers{{Key: EntityHeader, Value: entity}}
		}
		switch origin {
		case fromSource:
			m.Key = entity
		case fromHeader:
			m.Headers = append(m.Headers, consumer.Header{Key: "ackafter-key", Value: entity})
		}
		ms[i] = m
		s.sent++
	}
	if err := s.Publish(bounded(s.t), ms...); err != nil {
		s.t.Fatalf("ReplicaHarness.Publish: %v", err)
	}
}

const pollInterval = 20 * time.Millisecond

// until waits for a state that no channel announces. A handover and a redelivery can each need most of a timeout.
func (s *service[Tx]) until(must string, reached func() bool) {
	s.t.Helper()
	for deadline := time.Now().Add(2 * timeout); !reached(); time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			s.t.Fatalf("not within %v: %s; %d of %d messages were handled", 2*timeout, must, s.handled(), s.sent)
		}
	}
}

func (s *service[Tx]) awaitAll() {
	s.t.Helper()
	s.until("every message must be handled", func() bool { return s.handled() == s.sent })
}

// awaitAllInOrder also checks that the runner has used the entities as keys, and kept their order.
func (s *service[Tx]) awaitAllInOrder() {
	s.t.Helper()
	s.awaitAll()
	s.mu.Lock()
	defer s.mu.Unlock()
	latest := map[string]int{}
	for number := range s.sent {
		e := s.effects[number]
		if e.entity == "" {
			continue
		}
		if e.key != e.entity {
			s.t.Fatalf("message %d has the key %q instead of %q: declare KeysUnused if the source sets one for each", number, e.key, e.entity)
		}
		if earlier, ok := latest[e.key]; ok && s.effects[earlier].place > e.place {
			s.t.Fatalf("a key must keep its order, or be refused: message %d of %s ran before message %d", number, e.key, earlier)
		}
		latest[e.key] = number
	}
}
