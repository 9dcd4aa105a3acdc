package app

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/outbox"
)

// pollCounter counts the polls of dispatchers, and some of their other statements.
type pollCounter struct {
	statementCounter
	polls, pollRoundTrips, sequenceChecks, batches atomic.Int64
}

func (*pollCounter) TraceBatchStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceBatchStartData) context.Context {
	return ctx
}

func (c *pollCounter) TraceBatchQuery(_ context.Context, _ *pgx.Conn, query pgx.TraceBatchQueryData) {
	if strings.Contains(query.SQL, "with ordinality as shards") {
		c.polls.Add(1)
	}
	if strings.HasPrefix(query.SQL, "select set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan'") {
		c.pollRoundTrips.Add(1)
	}
	if strings.Contains(query.SQL, "pg_get_serial_sequence") {
		c.sequenceChecks.Add(1)
	}
	if strings.Contains(query.SQL, "set_config('ackafter.shard_locked'") {
		c.batches.Add(1)
	}
}

func (*pollCounter) TraceBatchEnd(context.Context, *pgx.Conn, pgx.TraceBatchEndData) {}

// slowReceiver takes each key in a call of its own, which outlasts its batch.
type slowReceiver struct{ countingPublisher }

func (*slowReceiver) Target(m *consumer.Message) brokers.Target {
	return brokers.Target{Name: m.Topic, Concurrency: 10}
}

func (r *slowReceiver) Publish(ctx context.Context, ms []*consumer.Message) []error {
	time.Sleep(300 * time.Millisecond)
	return r.countingPublisher.Publish(ctx, ms)
}

func TestOwnEventsCauseNoPolls(t *testing.T) {
	var quick countingPublisher
	var slow slowReceiver
	for name, test := range map[string]struct {
		publisher brokers.Publisher
		published *atomic.Int64
	}{
		"quick calls": {&quick, &quick.events},
		"slow calls":  {&slow, &slow.events},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				const events, interval = 20, 500 * time.Millisecond
				var counter pollCounter
				s.cfg.ConfigurePool = func(c *pgxpool.Config) { c.ConnConfig.Tracer = &counter }
				app := s.open()
				app.Publish(test.publisher, func(c *outbox.Config) { c.Poll = 10 * time.Second })
				s.run(app)
				time.Sleep(30 * time.Second)
				require.Positive(s.t, counter.polls.Swap(0))

				for i := range events {
					s.write(app, outbox.Event{Topic: "mail", Key: fmt.Sprint(i)})
					time.Sleep(interval)
					require.EqualValues(s.t, i+1, test.published.Load())
				}
				require.LessOrEqual(s.t, counter.polls.Load(), int64(2))
			})
		})
	}
}

func TestRunningCommandCausesNoFurtherBatch(t *testing.T) {
	simulate(t, func(s *simulation) {
		const n = 5
		var counter pollCounter
		s.cfg.ConfigurePool = func(c *pgxpool.Config) { c.ConnConfig.Tracer = &counter }
		app := s.replica(1, func(*consumer.Message) error {
			time.Sleep(time.Second)
			return nil
		})
		s.run(app)
		time.Sleep(time.Second)
		for _, command := range commands(n, n, 1) {
			s.write(app, command)
			time.Sleep(2 * time.Second)
		}
		require.EqualValues(s.t, n, counter.batches.Load())
	})
}

func TestReplicasDoNotRereadEachOthersRunningCommands(t *testing.T) {
	simulate(t, func(s *simulation) {
		var counter pollCounter
		s.cfg.ConfigurePool = func(c *pgxpool.Config) { c.ConnConfig.Tracer = &counter }
		var started atomic.Int64
		handle := func(m *consumer.Message) error {
			started.Add(1)
			if m.Type == "slow" {
				time.Sleep(5 * time.Second)
			}
			return nil
		}
		first := s.replica(1, handle)
		s.run(first)
		second := s.replica(1, handle)
		s.run(second)
		time.Sleep(1100 * time.Millisecond)
		s.write(first, outbox.Event{Destination: "jobs", Topic: "jobs", Key: "k", Type: "slow"})
		s.within(time.Second, &started, 1)
		time.Sleep(50 * time.Millisecond)
		s.write(second, outbox.Event{Destination: "jobs", Topic: "jobs", Key: "k"}) // the batch for this reads the running command
		time.Sleep(50 * time.Millisecond)
		_, err := second.Pool().Exec(s.t.Context(), "delete from "+s.cfg.Schema+".outbox where type = ''")
		require.NoError(s.t, err)
		time.Sleep(time.Second)

		counter.batches.Store(0)
		time.Sleep(3 * time.Second)
		require.Zero(s.t, counter.batches.Load())
		s.write(second, outbox.Event{Destination: "jobs", Topic: "jobs", Key: "k"})
		s.within(2*time.Second, &started, 2)
	})
}

func TestLateCommitBetweenRunningCommandsIsFound(t *testing.T) {
	simulate(t, func(s *simulation) {
		var started atomic.Int64
		app := s.replica(3, func(*consumer.Message) error {
			started.Add(1)
			time.Sleep(3 * time.Second)
			return nil
		})
		s.run(app)
		time.Sleep(time.Second)
		const insert = "insert into %s.outbox (shard, destination, id, aggregatetype, type) values (0, 'jobs', $1, 'jobs', '')"
		other := s.open().Pool()
		send := func(id string) pgx.Tx {
			tx, err := other.Begin(s.t.Context())
			require.NoError(s.t, err)
			_, err = tx.Exec(s.t.Context(), fmt.Sprintf(insert, s.cfg.Schema), id)
			require.NoError(s.t, err)
			return tx
		}
		require.NoError(s.t, send("first").Commit(s.t.Context()))
		late := send("late")
		require.NoError(s.t, send("last").Commit(s.t.Context()))
		time.Sleep(time.Second)
		require.EqualValues(s.t, 2, started.Load())
		require.NoError(s.t, late.Commit(s.t.Context()))
		s.within(500*time.Millisecond, &started, 3)
	})
}

func TestEventsOfAnotherProcessKeepThePollsFrequent(t *testing.T) {
	simulate(t, func(s *simulation) {
		var publisher countingPublisher
		worker := s.open()
		worker.Publish(&publisher)
		s.run(worker)
		api := s.open()
		time.Sleep(time.Second)

		const events = 40
		var waited time.Duration
		for i := range events {
			written := time.Now()
			s.write(api, outbox.Event{Topic: "mail", Key: fmt.Sprint(i)})
			for publisher.events.Load() <= int64(i) && time.Since(written) < time.Second {
				time.Sleep(time.Millisecond)
			}
			waited += time.Since(written)
			time.Sleep(20 * time.Millisecond)
		}
		require.Less(s.t, waited/events, 40*time.Millisecond)
	})
}

// The other dispatcher has read the shard before the write, and does not poll for an hour.
func TestOwnEventInABusyShardIsPublishedSoon(t *testing.T) {
	simulate(t, func(s *simulation) {
		rarely := func(c *outbox.Config) { c.Poll = time.Hour }
		var slow slowBroker
		var own countingPublisher
		other := s.open()
		other.Publish(&slow, rarely)
		s.run(other)
		app := s.open()
		app.Publish(&own, rarely)
		s.run(app)
		time.Sleep(10 * time.Second)

		event := outbox.Event{Topic: "mail", Key: "k"}
		s.write(other, event)
		time.Sleep(10 * time.Millisecond)
		s.write(app, event)
		s.within(time.Second, &own.events, 1)
	})
}

// slowBroker has no targets, so its batch keeps the shard during a call.
type slowBroker struct{}

func (*slowBroker) Publish(context.Context, []*consumer.Message) []error {
	time.Sleep(50 * time.Millisecond)
	return nil
}

// failingPublisher fails the events that have a type.
type failingPublisher struct{}

func (failingPublisher) Publish(_ context.Context, ms []*consumer.Message) []error {
	errs := make([]error, len(ms))
	for i, m := range ms {
		if m.Type != "" {
			errs[i] = errors.New("the broker has not confirmed the event")
		}
	}
	return errs
}

func TestOwnEventsCheckTheSequencesOnlyBesideABlockedKey(t *testing.T) {
	simulate(t, func(s *simulation) {
		var counter pollCounter
		s.cfg.ConfigurePool = func(c *pgxpool.Config) { c.ConnConfig.Tracer = &counter }
		app := s.open()
		app.Publish(failingPublisher{}, func(c *outbox.Config) { c.RetryLater = []time.Duration{time.Hour} })
		s.run(app)
		checksOfAnEvent := func() int64 {
			time.Sleep(5*time.Second + 50*time.Millisecond) // between two polls
			counter.sequenceChecks.Store(0)
			s.write(app, outbox.Event{Topic: "mail", Key: "healthy"})
			time.Sleep(time.Second)
			return counter.sequenceChecks.Load()
		}
		require.Zero(s.t, checksOfAnEvent())

		s.write(app, outbox.Event{Topic: "mail", Key: "blocked", Type: "fails"})
		require.Positive(s.t, checksOfAnEvent())
	})
}

func TestReplicaReadsOnlyCommandsThatNoOtherHasTaken(t *testing.T) {
	simulate(t, func(s *simulation) {
		busy := s.replica(1, func(*consumer.Message) error {
			time.Sleep(4 * time.Second)
			return nil
		})
		s.run(busy)
		time.Sleep(time.Second)
		s.write(busy, commands(1, 1, 1)...)
		time.Sleep(time.Second)

		var counter pollCounter
		s.cfg.ConfigurePool = func(c *pgxpool.Config) { c.ConnConfig.Tracer = &counter }
		var handled atomic.Int64
		s.run(s.replica(1, func(*consumer.Message) error {
			handled.Add(1)
			return nil
		}))
		time.Sleep(time.Second)
		require.Positive(s.t, counter.polls.Load())
		require.Zero(s.t, counter.batches.Load())

		// Some of these share the shard of the first. The busy replica takes only one more.
		const more = 100
		s.write(busy, commands(more+1, more+1, 1)[1:]...)
		s.within(time.Second, &handled, more-1)
	})
}

func TestIdleDispatchersShareTheirPolls(t *testing.T) {
	simulate(t, func(s *simulation) {
		var counter pollCounter
		s.cfg.ConfigurePool = func(c *pgxpool.Config) { c.ConnConfig.Tracer = &counter }
		var publisher countingPublisher
		app := s.open()
		for _, destination := range []string{"mail", "sms", "push"} {
			app.Publish(&publisher, func(c *outbox.Config) { c.Destination = destination })
		}
		s.run(app)
		time.Sleep(time.Second)
		s.write(s.open(), outbox.Event{Destination: "sms", Topic: "sms"}) // this shifts the polls of one dispatcher
		time.Sleep(3 * time.Second)
		require.EqualValues(s.t, 1, publisher.events.Load())

		counter.polls.Store(0)
		counter.pollRoundTrips.Store(0)
		time.Sleep(4 * time.Second)
		require.InDelta(s.t, 3*20, counter.polls.Load(), 3)
		require.InDelta(s.t, 20, counter.pollRoundTrips.Load(), 1)
	})
}
