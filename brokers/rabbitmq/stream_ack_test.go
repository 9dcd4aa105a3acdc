package rabbitmq

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// A cumulative acknowledgement must not cover a message that is released in the same write.
func TestReleaseInTheMidstOfAcks(t *testing.T) {
	s, ms, deliveries := threeDelivered(t)
	_, err := s.enqueue([]*consumer.Message{ms[0], ms[2]}, false)
	require.NoError(t, err)
	f, err := s.enqueue(ms[1:2], true)
	require.NoError(t, err)
	s.write(time.Hour)
	require.NoError(t, f.err)

	var again amqp.Delivery
	select {
	case again = <-deliveries:
	case <-time.After(10 * time.Second):
		t.Fatal("the released message was acknowledged with the others")
	}
	require.Equal(t, "b", string(again.Body))
	require.NoError(t, again.Ack(false))
}

// An acknowledgement waits for those before it, and is written with them.
func TestAcksAboveAGapWait(t *testing.T) {
	s, ms, _ := threeDelivered(t)
	for _, step := range []struct{ message, waiting int }{{2, 1}, {1, 2}, {0, 0}} {
		_, err := s.enqueue(ms[step.message:step.message+1], false)
		require.NoError(t, err)
		s.write(time.Hour)
		require.Len(t, s.pending.acks, step.waiting)
	}
}

// An acknowledgement after a gap is written once ackDelay has passed.
func TestAcksAboveAGapAreWrittenInTheEnd(t *testing.T) {
	s, ms, _ := threeDelivered(t)
	written := make(chan struct{})
	go func() { defer close(written); s.writeAcks() }()
	defer func() { s.close(); <-written }()
	require.NoError(t, s.Ack(t.Context(), ms[2]))
	require.Eventually(t, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.pending.acks) == 0
	}, 10*time.Second, ackDelay/10)
}

// Acknowledgements are batched while other messages are in progress.
func TestAcksWaitForEachOther(t *testing.T) {
	s, ms, _ := threeDelivered(t)
	s.prefetch = 2 * flushDivisor
	for i, due := range []bool{false, false, true} {
		f, err := s.enqueue(ms[i:i+1], false)
		require.NoError(t, err)
		require.Equal(t, due, f != nil, i)
	}
	w := s.takePending(time.Hour)
	require.Equal(t, 3, w.count)
	require.Empty(t, w.acks)
}

// Messages awaiting a retry use prefetch slots. Pending acknowledgements must not use all the rest.
func TestAcksDoNotExhaustPrefetch(t *testing.T) {
	s, ms, _ := threeDelivered(t)
	s.prefetch = 3
	f, err := s.enqueue(ms[2:], false)
	require.NoError(t, err)
	require.NotNil(t, f, "it waits")
	require.Len(t, s.takePending(time.Hour).acks, 1)

	for i, overtaken := range []int{1, 0} {
		_, err := s.enqueue(ms[i:i+1], false)
		require.NoError(t, err)
		require.Equal(t, overtaken, s.ackGaps)
	}
}

// Pending acknowledgements leave a prefetch slot for each worker.
func TestAcksDoNotKeepAWorkerIdle(t *testing.T) {
	s, ms, _ := threeDelivered(t)
	s.prefetch, s.workers = 20, 19
	f, err := s.enqueue(ms[1:2], false)
	require.NoError(t, err)
	require.NotNil(t, f, "it waits")
	require.Len(t, s.takePending(time.Hour).acks, 1)
}

// threeDelivered returns a stream with three unsettled messages.
func threeDelivered(t *testing.T) (*stream, []*consumer.Message, <-chan amqp.Delivery) {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a server; -short leaves those out")
	}
	url, err := servers.AMQPURL()
	servers.Require(t, err)
	conn, err := amqp.Dial(url)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	require.NoError(t, err)
	q, err := ch.QueueDeclare("", false, true, true, false, nil)
	require.NoError(t, err)
	for _, body := range []string{"a", "b", "c"} {
		require.NoError(t, ch.PublishWithContext(t.Context(), "", q.Name, false, false, amqp.Publishing{Body: []byte(body)}))
	}
	deliveries, err := ch.Consume(q.Name, "", false, false, false, false, nil)
	require.NoError(t, err)

	s := newStream(Config{Queue: q.Name, Prefetch: 10}, ch) // without writeAcks, so that the test says when
	s.workers = 1
	var ms []*consumer.Message
	for range 3 {
		one := make(chan amqp.Delivery, 1)
		one <- <-deliveries
		close(one)
		s.receive(one)
		ms = append(ms, s.take(1)...)
	}
	return s, ms, deliveries
}

// Each channel counts its delivery tags from 1, so the tag would acknowledge a different message.
//
// Guarantee: I6.
func TestAckRejectsAMessageOfAnotherStream(t *testing.T) {
	s, ms, _ := threeDelivered(t)
	deliveryOf(ms[0]).stream = new(stream)
	require.ErrorIs(t, s.Ack(t.Context(), ms[0]), errWrongStream)
	require.Len(t, s.held, 3)
}
