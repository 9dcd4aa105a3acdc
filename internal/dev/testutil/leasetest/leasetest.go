// Package leasetest runs fault scenarios through the outbox, a broker that leases its messages,
// and the inbox.
package leasetest

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
)

const payments = 8 // fewer than a source holds, so that it would receive an expired one again

// Broker is an empty queue with a dead-letter queue.
type Broker struct {
	Address, Topic string // the arguments of an Opener
	Publisher      brokers.Publisher
	Lease          time.Duration
	// Deduplicates means that the broker drops a producer's retry.
	Deduplicates bool
	// Redrive moves n messages from DeadTopic to Topic, where the broker gives them new IDs.
	DeadTopic string
	Redrive   func(n int)
	// AfterKill, if set, is called after a worker was killed.
	AfterKill func()
	// RequireEmpty fails the test if a message remains in either queue.
	RequireEmpty func()
}

// An Opener returns a source for a topic of the emulator at address.
type Opener func(t *testing.T, address, topic string) consumer.Source

// Run checks that every payment has one effect after each fault. The package must have a test
// named TestWorkerProcess that calls [Worker].
func Run(t *testing.T, open Opener, create func(*testing.T) Broker) {
	for name, fault := range map[string]func(*scenario){
		"killed workers":                        killedWorkers,
		"producer retry and redrive":            retryAndRedrive,
		"database outage longer than the lease": databaseOutage,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &scenario{Broker: create(t), t: t, db: pgtest.New(t), open: open, acked: map[string]int{}}
			s.db.MustExec(t, `create table %s.effects (id text)`)
			fault(s)
			assert.Equal(t, payments, s.db.Int(t, `select count(distinct id) from %s.effects`), "payments with an effect")
			assert.Equal(t, payments, s.db.Int(t, `select count(*) from %s.effects`), "effects")
			assert.Zero(t, s.db.Int(t, `select count(*) from %s.failed_messages`), "set aside")
			s.RequireEmpty()
		})
	}
}

func killedWorkers(s *scenario) {
	s.send(s.Topic)
	s.killWorker(beforeCommit)
	require.Zero(s.t, s.db.Processed(s.t))
	s.killWorker(beforeAck)
	require.Positive(s.t, s.db.Processed(s.t))
	defer s.start(s.consumer(pgtest.URL(s.t)).Run)()
	s.awaitAcks(payments)
}

func retryAndRedrive(s *scenario) {
	defer s.start(s.consumer(pgtest.URL(s.t)).Run)()
	s.send(s.Topic)
	s.send(s.Topic)
	s.send(s.DeadTopic)
	s.Redrive(payments)
	copies := 3
	if s.Deduplicates {
		copies--
	}
	s.awaitAcks(copies * payments)
}

func databaseOutage(s *scenario) {
	proxy, url := faultproxy.InFrontOf(s.t, pgtest.URL(s.t))
	runner := s.consumer(url)
	stop := s.start(runner.Run)
	s.await("startup", func() bool { return runner.Health().State == consumer.Running })
	proxy.Refuse()
	proxy.Cut()
	s.send(s.Topic)
	s.await("a pause", func() bool { return runner.Health().State == consumer.Paused })
	require.Never(s.t, func() bool { return s.acks() > 0 }, s.Lease*7/4, 100*time.Millisecond)
	proxy.Accept()
	s.awaitAcks(payments)
	stop()
	for position, n := range s.acked {
		assert.Equal(s.t, 1, n, "deliveries of %s", position)
	}
}

type scenario struct {
	Broker
	t    *testing.T
	db   *pgtest.DB
	open Opener

	mu    sync.Mutex
	acked map[string]int // by position
}

// send publishes all payments through the outbox.
func (s *scenario) send(topic string) {
	events := make([]outbox.Event, payments)
	for i := range events {
		events[i] = outbox.Event{ID: fmt.Sprint("payment-", i), Topic: topic, Key: fmt.Sprint("account ", i%4), Type: "paid", Body: []byte(`{}`)}
	}
	require.NoError(s.t, pgx.BeginFunc(s.t.Context(), s.db.Pool, func(tx pgx.Tx) error {
		return outbox.Writer{Schema: s.db.Schema}.Write(s.t.Context(), tx, events...)
	}))
	dispatcher, err := outbox.New(outbox.Config{Pool: s.db.Pool, Schema: s.db.Schema, Publisher: s.Publisher, Logger: logger(s.t)})
	require.NoError(s.t, err)
	defer s.start(dispatcher.Run)()
	s.await("an empty outbox", func() bool { return s.db.Int(s.t, `select count(*) from %s.outbox`) == 0 })
}

func (s *scenario) consumer(url string) *consumer.Runner[pgx.Tx] {
	return newRunner(s.t, s.open(s.t, s.Address, s.Topic), url, s.db.Schema, func(point string, m *consumer.Message) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if point == beforeAck {
			s.acked[m.Position]++
		}
	})
}

func (s *scenario) start(run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(s.t, run(ctx)) })
	s.t.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

func (s *scenario) acks() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.acked)
}

func (s *scenario) awaitAcks(n int) {
	s.await(fmt.Sprint(n, " acknowledgements"), func() bool { return s.acks() >= n })
}

func (s *scenario) await(what string, done func() bool) {
	require.True(s.t, poll.Within(3*time.Minute, done), "timed out waiting for %s", what)
}

func logger(t *testing.T) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
}
