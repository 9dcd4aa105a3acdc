package leasetest

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/workers"
)

// PauseReceives is the number of receives that the queues of [RunPauses] must allow. Each of the three replicas that
// were running when the pause began can use one.
const PauseReceives = 5

var billing = workers.Target{Subscriber: "billing"}

// RunPauses checks that an operator's pause causes no dead letter, and stops only its own consumer. It uses
// Address, Topic, Publisher and RequireEmpty of the Broker.
func RunPauses(t *testing.T, open Opener, create func(*testing.T) Broker) {
	for name, pause := range map[string]func(*scenario){
		"three deployments of three replicas": deployWhilePaused,
		"first shard of a Split":              func(s *scenario) { pauseShard(s, "a", "b") },
		"last shard of a Split":               func(s *scenario) { pauseShard(s, "b", "a") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &scenario{Broker: create(t), t: t, db: pgtest.New(t), open: open}
			pause(s)
			s.RequireEmpty()
		})
	}
}

func deployWhilePaused(s *scenario) {
	const replicas, deployments = 3, 3
	start := func() replica { return s.startReplica(s.db, s.open(s.t, s.Address, s.Topic)) }
	var running []replica
	for range replicas {
		running = append(running, start())
	}
	control := s.pause(s.db, running...)
	s.send(s.Topic)

	for range deployments * replicas {
		successor := start()
		s.await("a paused start", successor.isPaused)
		running[0].stop()
		running = append(running[1:], successor)
		require.Never(s.t, successor.holdsMessages, 300*time.Millisecond, 20*time.Millisecond, "a worker that started paused has received")
	}
	require.Zero(s.t, s.db.Processed(s.t))

	require.NoError(s.t, control.Resume(s.t.Context(), billing, ""))
	s.awaitPayments()
	for _, r := range running {
		r.stop()
	}
}

func pauseShard(s *scenario, paused, active string) {
	pausedDB := pgtest.New(s.t)
	newSplit := func() *consumer.Splitter {
		route := func(*consumer.Message) (string, error) { return active, nil }
		return consumer.Split(s.open(s.t, s.Address, s.Topic), []string{"a", "b"}, route)
	}
	before := s.startReplica(pausedDB, newSplit().Source(paused))
	s.pause(pausedDB, before)
	before.stop()

	// The paused shard starts first, so the source begins by waiting.
	split := newSplit()
	waiting := s.startReplica(pausedDB, split.Source(paused))
	defer waiting.stop()
	s.await("a paused start", waiting.isPaused)
	defer s.startReplica(s.db, split.Source(active)).stop()
	s.send(s.Topic)
	s.awaitPayments()
}

type replica struct {
	*consumer.Runner[pgx.Tx]
	stop func()
}

func (r replica) isPaused() bool { return r.Health().PausedByOperator }

func (r replica) holdsMessages() bool {
	return slices.ContainsFunc(r.Health().Streams, func(s consumer.StreamHealth) bool { return s.Held > 0 })
}

func (s *scenario) startReplica(db *pgtest.DB, source consumer.Source) replica {
	pool := pgtest.Pool(s.t, pgtest.URL(s.t))
	s.t.Cleanup(pool.Close)
	in, err := inbox.NewWithConfig(pool, inbox.Config{Schema: db.Schema})
	require.NoError(s.t, err)
	runner, err := consumer.New(consumer.Config[pgx.Tx]{
		Subscriber: billing.Subscriber, Source: source, Inbox: in, Logger: logger(s.t),
		Unordered: true, // which queues without order require
		Handler:   consumer.HandlerFunc[pgx.Tx](func(context.Context, pgx.Tx, *consumer.Message) error { return nil }),
	})
	require.NoError(s.t, err)
	stop := s.start(runner.Run)
	return replica{runner, func() {
		stop()
		pool.Close()
	}}
}

// pause returns once the replicas have run, and then obeyed a pause.
func (s *scenario) pause(db *pgtest.DB, replicas ...replica) *workers.Control {
	s.await("the heartbeats", func() bool { return db.Int(s.t, `select count(*) from %s.workers`) == len(replicas) })
	for _, r := range replicas {
		s.await("a stream", func() bool { return len(r.Health().Streams) > 0 })
	}
	control, err := workers.New(db.Pool, workers.Config{Schema: db.Schema})
	require.NoError(s.t, err)
	require.NoError(s.t, control.Pause(s.t.Context(), billing, "a bad deployment"))
	for _, r := range replicas {
		s.await("the pause", r.isPaused)
	}
	return control
}

func (s *scenario) awaitPayments() {
	s.await("all payments", func() bool { return s.db.Processed(s.t) == payments })
}
