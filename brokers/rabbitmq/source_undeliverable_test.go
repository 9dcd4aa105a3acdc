package rabbitmq_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// Method frames begin with these classes and methods.
const (
	connectionClose = "\x00\x0a\x00\x32"
	channelClose    = "\x00\x14\x00\x28"
	basicQosOk      = "\x00\x3c\x00\x0b"
	basicDeliver    = "\x00\x3c\x00\x3c"
)

const frameHeaderBytes = 7

// frameFilter passes on one frame from the broker, or something else. If it returns false, the client
// receives nothing further.
type frameFilter func(client net.Conn, frame []byte) (more bool)

// filteredSource returns a source that gets a new filter for each connection.
func filteredSource(t *testing.T, url, queue string, newFilter func() frameFilter) *rabbitmq.Source {
	var relays sync.WaitGroup
	t.Cleanup(relays.Wait)
	dial := func(network, address string) (net.Conn, error) {
		broker, err := net.DialTimeout(network, address, limit)
		if err != nil {
			return nil, err
		}
		client, relay := net.Pipe()
		relays.Go(func() { forward(broker, relay) })
		relays.Go(func() { relayFrames(relay, broker, newFilter()) })
		return client, nil
	}
	return newSource(t, rabbitmq.Config{
		URL:     url,
		Queue:   queue,
		AMQP:    amqp.Config{Dial: dial},
		Backoff: consumer.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond},
		Logger:  slog.New(slog.DiscardHandler),
	})
}

func relayFrames(client, broker net.Conn, filter frameFilter) {
	defer client.Close()
	for {
		var frame bytes.Buffer
		if _, err := io.CopyN(&frame, broker, frameHeaderBytes); err != nil {
			return
		}
		payloadBytes := int64(binary.BigEndian.Uint32(frame.Bytes()[3:]))
		if _, err := io.CopyN(&frame, broker, payloadBytes+1); err != nil {
			return
		}
		if !filter(client, frame.Bytes()) {
			return
		}
	}
}

func pass(client net.Conn, frame []byte) bool {
	_, err := client.Write(frame)
	return err == nil
}

func isMethod(frame []byte, method string) bool {
	return frame[0] == 1 && bytes.HasPrefix(frame[frameHeaderBytes:], []byte(method))
}

// closeFrame returns the frame with which a broker closes a connection or a channel.
func closeFrame(channel byte, method string, code uint16) []byte {
	payload := binary.BigEndian.AppendUint16([]byte(method), code)
	payload = append(payload, 0, 0, 0, 0, 0) // no text, and no method that caused it
	header := []byte{1, 0, channel, 0, 0, 0, byte(len(payload))}
	return slices.Concat(header, payload, []byte{0xce})
}

const undeliverableID = "cannot be sent"

// endAtUndeliverable returns filters that send last instead of the message with undeliverableID.
func endAtUndeliverable(last []byte, ended *atomic.Int64) func() frameFilter {
	filter := func(client net.Conn, frame []byte) bool {
		if !bytes.Contains(frame, []byte(undeliverableID)) {
			return pass(client, frame)
		}
		ended.Add(1)
		if last != nil {
			pass(client, last)
		}
		return false
	}
	return func() frameFilter { return filter }
}

func numbered(n int) []amqp.Publishing {
	ps := make([]amqp.Publishing, n)
	for i := range ps {
		ps[i].MessageId = fmt.Sprint(i)
	}
	return ps
}

// awaitFullPrefetch waits until r holds several messages at once. It pauses r.
func awaitFullPrefetch(t *testing.T, c *client, r *waitingRunner) {
	t.Helper()
	r.Pause()
	c.sendNumbered(5, "good", true)
	poll.Until(t, "the prefetch is restored", func() bool {
		streams := r.Health().Streams
		return len(streams) == 1 && streams[0].Held >= 5
	})
}

// Guarantee: B7.
func TestUndeliverableMessageTakesNoOthersWithIt(t *testing.T) {
	t.Parallel()
	const healthy = 20
	for name, fault := range map[string]struct {
		position int
		last     []byte
	}{
		"internal error":      {0, closeFrame(0, connectionClose, amqp.InternalError)},
		"closed channel":      {7, closeFrame(1, channelClose, amqp.ContentTooLarge)},
		"closed socket":       {0, nil},
		"closed socket, last": {healthy, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := brokerURL(t)
			c := newClient(t, url, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, "x-delivery-limit": 4})
			c.sendAll(slices.Insert(numbered(healthy), fault.position, amqp.Publishing{MessageId: undeliverableID})...)
			var ended atomic.Int64
			source := filteredSource(t, url, c.queue, endAtUndeliverable(fault.last, &ended))
			r := newWaitingRunner(t, source)
			runInBackground(t, r)

			poll.Equal(t, "the broker drops the message", 5, ended.Load)
			for i := range healthy {
				poll.Until(t, fmt.Sprint("message ", i), func() bool {
					_, ok := r.settled.Load(fmt.Sprint(i))
					return ok
				})
			}
			awaitFullPrefetch(t, c, r)
			require.NoError(t, source.Health())
		})
	}
}

// Status reports a worker only if it has been unhealthy without interruption.
//
// Guarantee: B7.
func TestUndeliverableMessageIsReportedUntilItIsRemoved(t *testing.T) {
	t.Parallel()
	url := brokerURL(t)
	c := newClient(t, url, nil)
	c.sendAll(amqp.Publishing{MessageId: undeliverableID})
	var ended, unreported atomic.Int64
	var source *rabbitmq.Source
	subscribed := func() bool { return !strings.Contains(fmt.Sprint(source.Health()), "is not consumed") }
	end := endAtUndeliverable(nil, &ended)()
	source = filteredSource(t, url, c.queue, func() frameFilter {
		return func(client net.Conn, frame []byte) bool {
			if ended.Load() >= 3 && isMethod(frame, basicDeliver) {
				poll.Within(limit, subscribed)
				if source.Health() == nil {
					unreported.Add(1)
				}
			}
			return end(client, frame)
		}
	})
	r := newWaitingRunner(t, source)
	runInBackground(t, r)

	poll.Until(t, "many subscriptions have ended", func() bool { return ended.Load() >= 10 })
	require.Zero(t, unreported.Load(), "subscriptions during which the source was healthy")
	require.False(t, r.Health().OK())
	require.Contains(t, r.Health().Reason, "a message cannot be delivered, or the network keeps failing")

	poll.Until(t, "the message is removed", func() bool {
		n, err := c.ch.QueuePurge(c.queue, false)
		return err == nil && n == 1
	})
	poll.Until(t, "the runner is healthy", func() bool { return r.Health().OK() })
	awaitFullPrefetch(t, c, r)
}

// Each connection receives all messages before it ends, which it could not with a prefetch of one.
func TestOrdinaryLossesKeepThePrefetch(t *testing.T) {
	t.Parallel()
	const sent, losses = 2, 4
	for name, loss := range map[string]struct {
		afterQos int    // responses that must follow the deliveries
		last     []byte // nil closes the socket
	}{
		"network fault": {1, nil},
		"failing node":  {1, closeFrame(0, connectionClose, amqp.InternalError)},
		"node shutdown": {0, closeFrame(0, connectionClose, amqp.ConnectionForced)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := brokerURL(t)
			c := newClient(t, url, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, "x-delivery-limit": 1000})
			c.sendAll(numbered(sent)...)
			earlier := start(t, rabbitmq.Queue(url, c.queue)) // after which all messages are redeliveries
			for range sent {
				earlier.next()
			}
			earlier.stop()

			var ended atomic.Int64
			start(t, filteredSource(t, url, c.queue, func() frameFilter {
				var responses, deliveries int
				return func(client net.Conn, frame []byte) bool {
					if deliveries == sent && isMethod(frame, basicQosOk) {
						responses++
					}
					if isMethod(frame, basicDeliver) {
						deliveries++
					}
					if !pass(client, frame) {
						return false
					}
					if deliveries < sent || responses < loss.afterQos {
						return true
					}
					ended.Add(1)
					if loss.last != nil {
						pass(client, loss.last)
						_, _ = io.Copy(io.Discard, client) // the client responds, and closes the socket
					}
					return false
				}
			}))
			poll.Until(t, "all connections get the full prefetch", func() bool { return ended.Load() >= losses })
		})
	}
}

// Two connections that fail at the wrong moment look like an undeliverable message.
func TestFalseAlarmKeepsTheOrderAndEnds(t *testing.T) {
	t.Parallel()
	url := brokerURL(t)
	c := newClient(t, url, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, "x-delivery-limit": 20})
	bodies := []string{"a", "b", "c", "d", "e"}
	c.send(bodies...)
	var connections atomic.Int64
	source := filteredSource(t, url, c.queue, func() frameFilter {
		fails := connections.Add(1) <= 2
		return func(client net.Conn, frame []byte) bool {
			if fails && isMethod(frame, basicDeliver) {
				return false
			}
			return pass(client, frame)
		}
	})
	w := start(t, source)
	w.want(bodies[0])
	require.NoError(t, source.Health())
	w.want(bodies[1:]...)

	poll.Equal(t, "the source subscribes again", 4, connections.Load)
	c.send("f", "g")
	w.next()
	w.next() // while the first is unacknowledged
}
