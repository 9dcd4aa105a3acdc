package rabbitmq

import (
	"bytes"
	"context"
	"fmt"
	"runtime/debug"
	"strconv"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/syncutil"
)

// stream implements consumer.Stream for one connection. It keeps the unsettled deliveries, usually at
// most Config.Prefetch, in a linked list ordered by tag.
type stream struct {
	name     string
	position string // prefix of Message.Position
	prefetch int
	workers  int // the runner's Workers
	ch       *amqp.Channel
	key      func(*amqp.Delivery) []byte
	ordered  bool // messages can have keys, from the source or from the runner
	monitor  deliveryLimitMonitor
	notEmpty chan struct{}   // wakes Next
	ended    chan struct{}   // closed when Next must return io.EOF
	flushNow chan struct{}   // wakes writeAcks
	closed   chan struct{}   // stops writeAcks
	settled  chan struct{}   // signaled by Ack and Release
	stopping <-chan struct{} // closed when the context of serve is canceled
	canceled chan struct{}   // closed once the consumer is canceled; see Source.returnUnread
	commands commandLog

	mu          sync.Mutex
	first, last *delivery // not settled, by ascending tag
	unread      *delivery // the first one that Next has not returned
	ackGaps     int       // unsettled deliveries with a tag below highest
	highest     uint64    // the highest tag that is settled
	pending     pendingAcks
	closing     bool      // Ack is rejected
	firstAt     time.Time // of the first delivery

	lastTag uint64               // of the last delivery that entered the list
	early   map[uint64]*delivery // see pushInOrder
}

func newStream(c Config, ch *amqp.Channel) *stream {
	name := "queue " + c.Queue
	return &stream{
		name:     name,
		position: name + " #",
		prefetch: c.Prefetch,
		ch:       ch,
		key:      c.Key,
		monitor:  deliveryLimitMonitor{limit: noDeliveryLimit},
		notEmpty: make(chan struct{}, 1),
		ended:    make(chan struct{}),
		flushNow: make(chan struct{}, 1),
		closed:   make(chan struct{}),
		settled:  make(chan struct{}, 1),
		canceled: make(chan struct{}),
	}
}

// receive moves deliveries from the client's channel to the list. That channel is unbuffered, so
// reading it directly in Next would produce batches of one.
func (s *stream) receive(deliveries <-chan amqp.Delivery) {
	for raw := range deliveries {
		d := &delivery{raw: raw, stream: s}
		d.raw.Acknowledger = d
		d.raw.Body = trimmed(raw.Body)
		s.mu.Lock()
		if s.firstAt.IsZero() {
			s.firstAt = time.Now()
		}
		s.monitor.observe(&d.raw)
		s.pushInOrder(d)
		s.mu.Unlock()
		syncutil.Signal(s.notEmpty)
	}
}

// trimmed returns body without much spare capacity. The client grows a body frame by frame, which
// leaves a third more memory in use than the message needs.
func trimmed(body []byte) []byte {
	if cap(body)-len(body) > len(body)/16 && len(body) > 4096 {
		return bytes.Clone(body)
	}
	return body
}

// Name returns "queue " and the queue's name.
func (s *stream) Name() string { return s.name }

// ReceivingFor implements sourcelink.SharedStream.
func (s *stream) ReceivingFor() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.firstAt.IsZero() || syncutil.Closed(s.ended) {
		return 0
	}
	return time.Since(s.firstAt)
}

func (s *stream) Next(ctx context.Context, n int) ([]*consumer.Message, error) {
	return syncutil.Next(ctx, s.ended, s.notEmpty, func() []*consumer.Message { return s.take(max(n, 1)) })
}

// take returns up to n unread messages. It does not block.
func (s *stream) take(n int) []*consumer.Message {
	var ms []*consumer.Message
	for _, d := range s.takeUnread(n) {
		d.message = s.message(&d.raw)
		ms = append(ms, &d.message)
	}
	return ms
}

// keyOf calls Config.Key. A panic fails only this message.
func (s *stream) keyOf(d *amqp.Delivery) (key []byte, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("in rabbitmq.Config.Key: %w", &consumer.PanicError{Value: v, Stack: debug.Stack()})
		}
	}()
	return s.key(d), nil
}

func (s *stream) takeUnread(n int) []*delivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	var ds []*delivery
	for ; s.unread != nil && len(ds) < n; s.unread = s.unread.next {
		ds = append(ds, s.unread)
	}
	return ds
}

// end makes Next return io.EOF.
func (s *stream) end() { close(s.ended) }

// requeueUnread requeues the messages that Next has not returned, without waiting for serve. Call
// it after end, and after receive has returned.
func (s *stream) requeueUnread() {
	s.mu.Lock()
	d := s.unread
	s.unread = nil
	if d != nil { // unread deliveries form the tail of the list
		s.truncate(d)
	}
	s.mu.Unlock()
	for ; d != nil; d, d.next = d.next, nil {
		if err := requeue(s.ch, d.raw.DeliveryTag); err != nil {
			return // the channel is closed, which requeues everything
		}
		s.commands.add(1)
	}
}

// requeue returns one delivery to the queue. It uses nack and not reject, because since
// RabbitMQ 4.3 a nack does not count against the delivery limit.
func requeue(ch *amqp.Channel, tag uint64) error { return ch.Nack(tag, false, true) }

// message converts d as described at NewMessage.
func (s *stream) message(d *amqp.Delivery) consumer.Message {
	m := consumer.Message{
		ID:          d.MessageId,
		Type:        d.Type,
		Topic:       d.RoutingKey,
		Body:        d.Body,
		Headers:     renderHeaders(d.Headers),
		Time:        d.Timestamp,
		Position:    s.position + strconv.FormatUint(d.DeliveryTag, 10),
		Redelivered: d.Redelivered,
		Attempt:     1,
		Raw:         d,
	}
	if s.key != nil {
		m.Key, m.Err = s.keyOf(d)
	}
	return m
}
