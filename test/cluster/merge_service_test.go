package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/outbox"
)

const (
	documentedQueues = 12
	accounts         = 60 // enough keys to reach every queue
)

// service is a set of replicas that follow the recipe for merged queues. They publish rounds of one event per
// account, and record each as a row without a unique constraint, so that a duplicate effect would be visible.
type service struct {
	t       *testing.T
	db      *pgtest.DB
	name    string // of the consumer and the exchange
	spreads bool   // the broker honors the priorities of single active consumers
	// before runs at the start of each handler, which fails with its error.
	before func(context.Context, *consumer.Message) error
	rounds atomic.Int64 // committed to the outbox
	stops  []func()     // by replica
}

func newService(t *testing.T, url string, before func(context.Context, *consumer.Message) error) *service {
	db := pgtest.New(t)
	db.MustExec(t, "create table %s.effects (n bigserial, key text, round int, replica int, redelivered bool)")
	db.MustExec(t, "create index on %s.effects (round)")
	s := &service{t: t, db: db, name: "billing-" + db.Schema, before: before}
	conn, ch := connect(t, url)
	defer conn.Close()
	s.spreads = !strings.HasPrefix(fmt.Sprint(conn.Properties["version"]), "3.")
	require.NoError(t, ch.ExchangeDeclare(s.name, amqp.ExchangeTopic, true, false, false, false, nil))
	require.NoError(t, ch.ExchangeDeclare(s.name+".dead", amqp.ExchangeFanout, true, false, false, false, nil))
	return s
}

func connect(t *testing.T, url string) (*amqp.Connection, *amqp.Channel) {
	conn, err := amqp.Dial(url)
	require.NoError(t, err)
	ch, err := conn.Channel()
	require.NoError(t, err)
	return conn, ch
}

// deleteTopology is for a broker that outlasts the test.
func (s *service) deleteTopology(url string) {
	conn, ch := connect(s.t, url)
	defer conn.Close()
	for i := range documentedQueues {
		_, err := ch.QueueDelete(fmt.Sprint(s.name, ".", i), false, false, false)
		assert.NoError(s.t, err)
	}
	assert.NoError(s.t, ch.ExchangeDelete(s.name, false, false))
	assert.NoError(s.t, ch.ExchangeDelete(s.name+".dead", false, false))
}

// startReplica starts the next replica, and waits until it has subscribed to every queue.
func (s *service) startReplica(url string, queueCount int) (stop func()) {
	replica := len(s.stops)
	var health atomic.Pointer[func() consumer.Health]
	app, err := ackafter.Open(s.t.Context(), ackafter.Config{
		DatabaseURL:        pgtest.URL(s.t),
		Schema:             s.db.Schema,
		Keep:               30 * 24 * time.Hour,
		SkipSignalHandling: true,
		Logger:             slog.New(slog.NewTextHandler(s.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})).With("replica", replica),
		Telemetry: ackafter.Telemetry{Health: func(name string, get func() consumer.Health) (func(), error) {
			if name == s.name {
				health.Store(&get)
			}
			return nil, nil
		}},
	})
	require.NoError(s.t, err)
	s.t.Cleanup(app.Close)
	priorities := rand.New(rand.NewPCG(1, uint64(replica)))
	require.NoError(s.t, publishAsDocumented(app, url, s.name, queueCount))
	require.NoError(s.t, consumeAsDocumented(app, url, s.name, s.name, queueCount, priorities, s.book(replica)))
	stop = background(s.t, app.Run)
	s.stops = append(s.stops, stop)
	poll.Until(s.t, "the replica has subscribed", func() bool {
		get := health.Load()
		return get != nil && len((*get)().Streams) == queueCount
	})
	return stop
}

// background calls run in a goroutine, until stop is called or the test ends.
func background(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(t, run(ctx)) })
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

func (s *service) book(replica int) bookFunc {
	return func(ctx context.Context, tx pgx.Tx, round int) error {
		m := consumer.MessageFrom(ctx)
		if err := s.before(ctx, m); err != nil {
			return err
		}
		const insert = "insert into %s.effects (key, round, replica, redelivered) values ($1, $2, $3, $4)"
		_, err := tx.Exec(ctx, s.db.SQL(insert), string(m.Key), round, replica, m.Redelivered)
		return err
	}
}

// writeRounds adds the next n rounds to the outbox.
func (s *service) writeRounds(n int) {
	for range n {
		s.write(s.rounds.Load() + 1)
		s.rounds.Add(1)
	}
}

// write adds a round to the outbox. A repeated round has the same IDs.
func (s *service) write(round int64) {
	events := make([]outbox.Event, accounts)
	for i := range events {
		key := fmt.Sprint("account-", i)
		events[i] = outbox.Event{ID: fmt.Sprint(key, "/", round), Topic: "orders", Key: key, Body: fmt.Append(nil, round)}
	}
	ctx := s.t.Context()
	assert.NoError(s.t, pgx.BeginFunc(ctx, s.db, func(tx pgx.Tx) error {
		return outbox.Writer{Schema: s.db.Schema}.Write(ctx, tx, events...)
	}))
}

func (s *service) awaitCount(want int, query string, args ...any) {
	s.t.Helper()
	poll.Equal(s.t, fmt.Sprint(query, args), want, func() int { return s.db.Int(s.t, query, args...) })
}

// awaitRound waits until the rounds up to last have taken effect for every account. Each has its own
// timeout, so that a stalled queue fails the test, but a long backlog on a busy machine does not.
func (s *service) awaitRound(last int64) {
	s.t.Helper()
	for round := range last {
		s.awaitCount(accounts, "select count(distinct key) from %s.effects where round = $1", round+1)
	}
}

// awaitLag waits until that many replicas report a lag, and status adds it up to want.
func (s *service) awaitLag(replicas int, want int64) {
	s.t.Helper()
	poll.Equal(s.t, "the lag in status", &want, func() *int64 {
		all, err := status.ReadWorkers(s.t.Context(), s.db.Pool, s.db.Schema)
		require.NoError(s.t, err)
		sub := all.Find(s.name)
		if sub == nil {
			return nil
		}
		reporting := 0
		for _, w := range sub.Workers {
			if w.Presence == status.Alive && w.Lag != nil {
				reporting++
			}
		}
		if reporting < replicas {
			return nil
		}
		return sub.Lag
	})
}

// expectSpread checks that that many replicas share a new round, if the broker supports it. A queue
// changes replicas only after its last acknowledgement, but delivers nothing new until then.
func (s *service) expectSpread(replicas int) {
	s.t.Helper()
	s.writeRounds(1)
	s.awaitRound(s.rounds.Load())
	busy := s.db.Int(s.t, "select count(distinct replica) from %s.effects where round = $1", s.rounds.Load())
	s.t.Logf("%d of %d replicas have work", busy, replicas)
	if s.spreads {
		assert.Equal(s.t, replicas, busy, "replicas with work")
	}
}

// audit stops the replicas, and verifies that every event took effect once, in the order of its key.
func (s *service) audit() {
	s.t.Helper()
	s.awaitRound(s.rounds.Load())
	for _, stop := range s.stops {
		stop()
	}
	effects := s.db.Int(s.t, "select count(*) from %s.effects")
	misplaced := s.db.Int(s.t, `select count(*) from
		(select round, row_number() over (partition by key order by n) as place from %s.effects) e where round <> place`)
	redelivered := s.db.Int(s.t, "select count(*) from %s.effects where redelivered")
	s.t.Logf("audit: effects=%d misplaced=%d redelivered=%d", effects, misplaced, redelivered)
	assert.Equal(s.t, accounts*int(s.rounds.Load()), effects)
	assert.Zero(s.t, misplaced)
	assert.Zero(s.t, s.db.Int(s.t, "select count(*) from %s.failed_messages"))
}
