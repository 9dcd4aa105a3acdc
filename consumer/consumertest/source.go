package consumertest

import (
	"context"
	"strconv"
	"sync"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
)

// source is a consumer.Source that delivers a list of messages in order on one stream. It uses
// brokers/memory for redelivery, but preserves adapter-specific fields and reports crash points.
type source struct {
	broker *memory.Broker

	mu        sync.Mutex
	given     []*consumer.Message
	delivered map[*consumer.Message]delivery // on any stream

	// onPoint, if set, is called with the indexes of messages that reach a crash point.
	onPoint func(at crashPoint, indexes []int)
}

// newSource returns a source with ms to deliver.
func newSource(ms ...*consumer.Message) *source {
	s := &source{broker: memory.New(), delivered: map[*consumer.Message]delivery{}}
	s.add(ms...)
	return s
}

// add appends messages, with default IDs where they have none.
func (s *source) add(ms ...*consumer.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range withDefaultIDs(ms, len(s.given)) {
		s.broker.Publish(&consumer.Message{ID: strconv.Itoa(len(s.given))}) // a placeholder for the broker to track
		s.given = append(s.given, m)
	}
}

// wait blocks until all messages are acknowledged or ctx is done.
func (s *source) wait(ctx context.Context) error { return s.broker.Drained(ctx) }

// deliveries returns the number of deliveries so far.
func (s *source) deliveries() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.delivered)
}

// Run implements consumer.Source.
func (s *source) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	return s.broker.Run(ctx, func(ctx context.Context, inner consumer.Stream) error {
		return serve(ctx, &stream{Stream: inner, source: s})
	})
}

// indexOf returns the index in s.given of the delivered message m.
func (s *source) indexOf(m *consumer.Message) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.delivered[m].index
}

// stream replaces the broker's placeholders with the source's messages.
type stream struct {
	consumer.Stream
	source *source
}

type delivery struct {
	inner *consumer.Message // the placeholder
	index int               // in source.given
}

// Next implements consumer.Stream.
func (s *stream) Next(ctx context.Context, limit int) ([]*consumer.Message, error) {
	inner, err := s.Stream.Next(ctx, limit)
	ms, indexes := s.deliver(inner)
	s.source.at(received, indexes)
	return ms, err
}

func (s *source) at(m crashPoint, indexes []int) {
	if s.onPoint != nil && len(indexes) > 0 {
		s.onPoint(m, indexes)
	}
}

func (s *stream) deliver(inner []*consumer.Message) (ms []*consumer.Message, indexes []int) {
	s.source.mu.Lock()
	defer s.source.mu.Unlock()
	for _, in := range inner {
		index, _ := strconv.Atoi(in.ID) // set by add
		given := s.source.given[index]
		m := *given
		m.Redelivered = m.Redelivered || in.Redelivered
		m.Attempt = 1
		s.source.delivered[&m] = delivery{in, index}
		ms = append(ms, &m)
		indexes = append(indexes, index)
	}
	return ms, indexes
}

// Ack implements consumer.Stream.
func (s *stream) Ack(ctx context.Context, ms ...*consumer.Message) error {
	inner, indexes := s.find(ms)
	s.source.at(beforeAck, indexes)
	if err := s.Stream.Ack(ctx, inner...); err != nil {
		return err
	}
	s.source.at(afterAck, indexes)
	return nil
}

// find returns the placeholders for ms. Unknown messages are passed on for the broker to reject.
func (s *stream) find(ms []*consumer.Message) (inner []*consumer.Message, indexes []int) {
	s.source.mu.Lock()
	defer s.source.mu.Unlock()
	for _, m := range ms {
		if d, ok := s.source.delivered[m]; ok {
			m = d.inner
			indexes = append(indexes, d.index)
		}
		inner = append(inner, m)
	}
	return inner, indexes
}
