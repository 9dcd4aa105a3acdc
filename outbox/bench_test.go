package outbox_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/servers"
	"github.com/ackafter/ackafter/internal/testutil/turns"
	"github.com/ackafter/ackafter/outbox"
)

const drainRounds = 20

// drainRate returns how many of n events per second a dispatcher publishes to the topic db.Schema. If
// other is set, a quarter as many events for that topic are mixed in.
func drainRate(b *testing.B, db *pgtest.DB, p brokers.Publisher, n int, other string) float64 {
	db.MustExec(b, "truncate %s.outbox, %s.outbox_leases")
	db.MustExec(b, `insert into %s.outbox (shard, id, aggregatetype, aggregateid, type, payload)
select mod(n, 16), n, case mod(n, 5) when 0 then $2 else '%s' end, n, '', repeat('x', 200)::bytea
from generate_series(1, $1) n where mod(n, 5) > 0 or $2 <> ''`, n*5/4, other)
	ctx, cancel := context.WithTimeout(b.Context(), waitTimeout)
	defer cancel()
	var confirmed atomic.Int64
	var took time.Duration
	began := time.Now()
	count := func(ctx context.Context, ms []*consumer.Message) []error {
		results := p.Publish(ctx, ms)
		for i := range ms {
			if (results == nil || results[i] == nil) && ms[i].Topic == db.Schema && confirmed.Add(1) == int64(n) {
				took = time.Since(began)
				cancel()
			}
		}
		return results
	}
	d, err := outbox.New(outbox.Config{
		Pool: db.Pool, Schema: db.Schema, Publisher: targeted{count, brokers.Target{Shared: true}}, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(b, err)
	require.NoError(b, d.Run(ctx))
	require.Positive(b, took)
	return float64(n) / took.Seconds()
}

func BenchmarkCompareFullQueue(b *testing.B) {
	db := pgtest.New(b)
	url, err := servers.AMQPURL()
	servers.Require(b, err)
	conn, err := amqp.Dial(url)
	require.NoError(b, err)
	defer conn.Close()
	ch, err := conn.Channel()
	require.NoError(b, err)
	full := db.Schema + "_full"
	for name, args := range map[string]amqp.Table{db.Schema: nil, full: {"x-max-length": 1, "x-overflow": "reject-publish"}} {
		_, err = ch.QueueDeclare(name, false, false, true, false, args)
		require.NoError(b, err)
	}
	p, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{URL: url})
	require.NoError(b, err)
	defer p.Close()
	drain := func(other string) float64 {
		_, err := ch.QueuePurge(db.Schema, false)
		require.NoError(b, err)
		return drainRate(b, db, p, 20_000, other)
	}
	turns.Compare(b, drainRounds,
		turns.Contender{Name: "alone", Turn: func() float64 { return drain("") }},
		turns.Contender{Name: "beside-full", Turn: func() float64 { return drain(full) }})
}

func BenchmarkCompareMillionScheduled(b *testing.B) {
	none, million := pgtest.New(b), pgtest.New(b)
	million.MustExec(b, `insert into %s.outbox_scheduled (not_before, shard, id, aggregatetype, type)
select now() + interval '1 day', mod(n, 16), n, 'later', '' from generate_series(1, 1000000) n`)
	million.MustExec(b, "vacuum analyze %s.outbox_scheduled") // or autovacuum would run during a round
	discard := publisherFunc(func(context.Context, []*consumer.Message) []error { return nil })
	turns.Compare(b, drainRounds,
		turns.Contender{Name: "none", Turn: func() float64 { return drainRate(b, none, discard, 60_000, "") }},
		turns.Contender{Name: "million", Turn: func() float64 { return drainRate(b, million, discard, 60_000, "") }})
}
