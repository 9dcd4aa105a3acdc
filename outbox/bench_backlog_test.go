package outbox_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/syncutil"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/testmain"
	"github.com/ackafter/ackafter/internal/testutil/turns"
	"github.com/ackafter/ackafter/outbox"
)

// These benchmarks compare the live targets of a healthy dispatcher with those of one that also has
// dead targets, in alternating turns. Each turn starts a new dispatcher, so it measures a restart.
// With ACKAFTER_FULL=1, a backlog has a million events.

// scenario describes the events of a turn.
type scenario struct {
	receivers, events int
	kind              brokers.Target
	latency           time.Duration // of a live target
	isDead            func(topic string) bool
	deadResult        error // nil means that a dead target hangs
}

// turn is what live targets have received from one dispatcher.
type turn struct {
	rate float64       // events per second
	p99  time.Duration // from the start of the dispatcher
}

// receiverLog is the publisher of a turn.
type receiverLog struct {
	scenario
	began   time.Time
	missing int
	done    func()

	mu     sync.Mutex
	delays []time.Duration
}

func (l *receiverLog) Publish(ctx context.Context, ms []*consumer.Message) []error {
	if l.isDead(ms[0].Topic) {
		if l.deadResult == nil {
			<-ctx.Done()
			return slices.Repeat([]error{ctx.Err()}, len(ms))
		}
		return slices.Repeat([]error{l.deadResult}, len(ms))
	}
	if l.latency > 0 {
		syncutil.Sleep(ctx, l.latency)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delays = append(l.delays, slices.Repeat([]time.Duration{time.Since(l.began)}, len(ms))...)
	if len(l.delays) >= l.missing {
		l.done()
	}
	return nil
}

// run writes the scenario's events, and dispatches until live targets have those and all due retries.
func (c scenario) run(b *testing.B, db *pgtest.DB, liveRetries int) turn {
	db.MustExec(b, `insert into %s.outbox (shard, id, aggregatetype, aggregateid, type, payload)
select mod(hashint4(n) & 255, 16), n, 'live' || mod(n, $2), n, '', repeat('x', 200)::bytea from generate_series(1, $1) n`, c.events, c.receivers)
	insertRetries(b, db, "live-again", "", liveRetries)
	dead := 0
	if c.isDead("live100") {
		dead = c.events / 100
	}
	ctx, cancel := context.WithTimeout(b.Context(), waitTimeout)
	defer cancel()
	log := &receiverLog{scenario: c, began: time.Now(), missing: c.events - dead + liveRetries, done: cancel}
	d, err := outbox.New(outbox.Config{
		Pool: db.Pool, Schema: db.Schema, Publisher: targeted{log.Publish, c.kind},
		DrainTimeout: 500 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(b, err)
	require.NoError(b, d.Run(ctx))
	require.False(b, errors.Is(ctx.Err(), context.DeadlineExceeded), "%d of %d events arrived", len(log.delays), log.missing)
	n := len(log.delays)
	return turn{rate: float64(n) / log.delays[n-1].Seconds(), p99: log.delays[n*99/100]}
}

// compareTurns reports the ratio of the rates, and the median p99 delay of each side.
func compareTurns(b *testing.B, healthy, faulty func() turn) {
	const rounds = 10
	delays := map[string][]time.Duration{}
	contender := func(name string, run func() turn) turns.Contender {
		return turns.Contender{Name: name, Turn: func() float64 {
			result := run()
			delays[name] = append(delays[name], result.p99)
			return result.rate
		}}
	}
	turns.Compare(b, rounds, contender("healthy", healthy), contender("beside-dead", faulty))
	for name, p99s := range delays {
		slices.Sort(p99s)
		b.ReportMetric(p99s[len(p99s)/2].Seconds(), name+"-p99-s")
	}
}

func isNamedDead(topic string) bool { return topic == "dead" }

func BenchmarkCompareHangingReceivers(b *testing.B) {
	db := pgtest.New(b)
	healthy := scenario{receivers: 10_000, events: 30_000, kind: brokers.Target{Concurrency: 16}, latency: 50 * time.Millisecond, isDead: isNamedDead}
	faulty := healthy
	faulty.isDead = func(topic string) bool { return topic == "live0" || strings.HasSuffix(topic, "00") }
	run := func(c scenario) turn {
		db.MustExec(b, "truncate %s.outbox, %s.outbox_leases")
		return c.run(b, db, 0)
	}
	compareTurns(b, func() turn { return run(healthy) }, func() turn { return run(faulty) })
}

func BenchmarkCompareDeadTargetEvents(b *testing.B) {
	without := pgtest.New(b)
	with := pgtest.New(b)
	insertBacklog(b, with, "dead", "", testmain.Size(200_000, 1_000_000))
	with.MustExec(b, "vacuum analyze %s.outbox") // or autovacuum would run during a turn
	compareBesideEvents(b, without, with)
}

func compareBesideEvents(b *testing.B, without, with *pgtest.DB) {
	for name, c := range map[string]scenario{
		"full-queue":    {receivers: 10, events: 60_000, deadResult: brokers.ErrBackPressure},
		"receiver-down": {receivers: 1000, events: 30_000, deadResult: brokers.ErrTargetDown, kind: brokers.Target{Concurrency: 16}},
	} {
		c.isDead = isNamedDead
		b.Run(name, func(b *testing.B) {
			compareTurns(b, func() turn { return c.run(b, without, 0) }, func() turn { return c.run(b, with, 0) })
		})
	}
}

// The live targets have retries too, which became due after those of the dead target.
func BenchmarkCompareDeadTargetRetries(b *testing.B) {
	without := pgtest.New(b)
	with := pgtest.New(b)
	with.MustExec(b, "alter table %s.failed_messages disable trigger all") // only to fill it faster
	insertRetries(b, with, "dead", "", testmain.Size(100_000, 1_000_000))
	with.MustExec(b, "alter table %s.failed_messages enable trigger all")
	with.MustExec(b, "vacuum analyze %s.failed_messages, %s.processed_messages")
	compareBesideRetries(b, without, with)
}

func compareBesideRetries(b *testing.B, without, with *pgtest.DB) {
	c := scenario{receivers: 1000, events: 30_000, kind: brokers.Target{Concurrency: 16}, isDead: isNamedDead, deadResult: brokers.ErrTargetDown}
	compareTurns(b, func() turn { return c.run(b, without, 1000) }, func() turn { return c.run(b, with, 1000) })
}
