package rabbitmq_test

import (
	"context"
	"errors"
	"net"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// startAll starts a source, a publisher and dead letters with the connection settings of c. The
// returned function waits until a message has passed through each of them.
func startAll(t *testing.T, c rabbitmq.Config) (w *worker, roundTrip func(body string)) {
	p := newPublisher(t, rabbitmq.PublisherConfig{URL: c.URL, Credentials: c.Credentials, AMQP: c.AMQP})
	dead, err := rabbitmq.NewDeadLetter(rabbitmq.DeadLetterConfig{URL: c.URL, Credentials: c.Credentials, AMQP: c.AMQP, RoutingKey: c.Queue})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, dead.Close()) })
	w = start(t, newSource(t, c))
	return w, func(body string) {
		m := &consumer.Message{Topic: c.Queue, Body: []byte(body)}
		poll.Until(t, "the event is published", func() bool { return p.Publish(t.Context(), []*consumer.Message{m}) == nil })
		poll.Until(t, "the dead letter is published", func() bool { return dead.Publish(t.Context(), consumer.Failure{Message: m}) == nil })
		poll.Until(t, "the message arrives", func() bool { return string(w.next().Body) == body })
	}
}

// Guarantee: B2.
func TestFailoverBetweenNodes(t *testing.T) {
	t.Parallel()
	broker := brokerURL(t)
	a, first := newProxy(t, broker)
	b, second := newProxy(t, broker)
	c := rabbitmq.Config{URL: first + ", " + second, Queue: newClient(t, broker, nil).queue}
	_, roundTrip := startAll(t, c)
	roundTrip("first node")
	restore := a.interrupt()
	roundTrip("second node")
	require.NoError(t, newSource(t, c).Check(t.Context(), plan(t)))
	wantOutage(t, check(t, rabbitmq.Config{URL: c.URL, Queue: c.Queue + "-missing"}, "does not exist"), false)
	b.interrupt()
	wantOutage(t, check(t, c, a.listener.Addr().String(), b.listener.Addr().String()), true)
	restore()
	roundTrip("first node again")
}

func TestUnresponsiveNodeIsTriedLast(t *testing.T) {
	t.Parallel()
	broker := brokerURL(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	first := at(t, broker, func(u *url.URL) { u.Host = silent.Addr().String() })
	s := newSource(t, rabbitmq.Config{URL: first + "," + broker, Queue: newClient(t, broker, nil).queue, DialTimeout: time.Hour})
	checkWithin := func(d time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), d)
		defer cancel()
		return s.Check(ctx, plan(t))
	}
	require.ErrorIs(t, checkWithin(50*time.Millisecond), consumer.ErrOutage)
	require.NoError(t, checkWithin(limit))
}

func TestCredentialsAreFetchedForEachConnection(t *testing.T) {
	t.Parallel()
	broker := brokerURL(t)
	valid, err := amqp.ParseURI(broker)
	require.NoError(t, err)
	p, proxied := newProxy(t, at(t, broker, func(u *url.URL) { u.User = url.User("nobody") }))
	var unavailable atomic.Bool
	errStore := errors.New("the secret store is unavailable")
	c := rabbitmq.Config{URL: proxied, Queue: newClient(t, broker, nil).queue, Credentials: func(context.Context) (string, string, error) {
		if unavailable.Load() {
			return "", "", errStore
		}
		return valid.Username, valid.Password, nil
	}}
	w, roundTrip := startAll(t, c)
	roundTrip("before")
	unavailable.Store(true)
	p.cut()
	poll.Until(t, "Health names the cause", func() bool { return errors.Is(w.source.Health(), errStore) })
	wantOutage(t, check(t, c, "Config.Credentials"), true)
	unavailable.Store(false)
	roundTrip("after")

	c.AMQP.SASL = []amqp.Authentication{valid.PlainAuth()}
	_, err = rabbitmq.New(c)
	require.ErrorContains(t, err, "both set")
}

// The client erases the password after a login, which must not affect the next connection.
func TestSASLPasswordIsReusable(t *testing.T) {
	t.Parallel()
	broker := brokerURL(t)
	valid, err := amqp.ParseURI(broker)
	require.NoError(t, err)
	s := newSource(t, rabbitmq.Config{URL: broker, Queue: newClient(t, broker, nil).queue, AMQP: amqp.Config{SASL: []amqp.Authentication{valid.PlainAuth()}}})
	for range 2 {
		require.NoError(t, s.Check(t.Context(), plan(t)))
	}
}
