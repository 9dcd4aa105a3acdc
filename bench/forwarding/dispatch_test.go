package forwarding

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
	kafkago "github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/internal/dev/testutil/turns"
)

const (
	backlog = 48_000
	rounds  = 12
)

// BenchmarkCompareDispatch publishes a backlog from PostgreSQL to Kafka.
func BenchmarkCompareDispatch(b *testing.B) {
	s := newFixture(b, 4)
	s.prepare(backlog)
	turns.Compare(b, rounds,
		turns.Contender{Name: "hand-dispatcher", Turn: s.byHand},
		turns.Contender{Name: "watermill-forwarder", Turn: s.startWatermill()},
		turns.Contender{Name: "dispatcher", Turn: s.byDispatcher})
}

// byDispatcher publishes one batch at a time, as byHand does.
func (s *fixture) byDispatcher() float64 {
	s.MustExec(s.b, "truncate %s.outbox")
	s.refill()
	confirmed := make(chan int, backlog)
	stop := start(s.b, s.dispatcher(confirmed))
	defer stop()
	return rate(s.b, backlog, confirmed)
}

// byHand is a dispatcher written with pgx and kafka-go, without failure handling.
func (s *fixture) byHand() float64 {
	s.MustExec(s.b, "truncate %s.outbox")
	s.refill()
	transport := &kafkago.Transport{}
	defer transport.CloseIdleConnections()
	writer := &kafkago.Writer{
		Addr: kafkago.TCP(s.topic.Brokers...), Transport: transport, Balancer: kafkago.Murmur2Balancer{},
		RequiredAcks: kafkago.RequireAll, BatchSize: 1000, BatchTimeout: 100 * time.Microsecond,
	}
	defer writer.Close()
	ctx, cancel := context.WithTimeout(s.b.Context(), roundLimit)
	defer cancel()
	began := time.Now()
	for shard, sent := 0, 0; sent < backlog; shard = (shard + 1) % 16 {
		must(s.b, pgx.BeginFunc(ctx, s.Pool, func(tx pgx.Tx) error {
			var locked bool
			err := tx.QueryRow(ctx, `select pg_try_advisory_xact_lock(1, $1), set_config('enable_seqscan', 'off', true),
set_config('enable_bitmapscan', 'off', true), set_config('plan_cache_mode', 'force_generic_plan', true)`, shard).Scan(&locked, nil, nil, nil)
			if err != nil || !locked {
				return err
			}
			places, ms := s.readByHand(ctx, tx, shard)
			must(s.b, writer.WriteMessages(ctx, ms...))
			sent += len(ms)
			_, err = tx.Exec(ctx, s.SQL("delete from %s.outbox where ctid = any ($1)"), places)
			return err
		}))
	}
	return backlog / time.Since(began).Seconds()
}

func (s *fixture) readByHand(ctx context.Context, tx pgx.Tx, shard int) (places []pgtype.TID, ms []kafkago.Message) {
	rows, _ := tx.Query(ctx, s.SQL(`select ctid, id, aggregatetype, aggregateid, type, payload, created_at from %s.outbox
where shard = $1 and destination = '' order by seq limit 1000`), shard)
	var m kafkago.Message
	var place pgtype.TID
	var id, kind []byte
	_, err := pgx.ForEachRow(rows, []any{&place, &id, &m.Topic, &m.Key, &kind, &m.Value, &m.Time}, func() error {
		m.Headers = []kafkago.Header{{Key: "id", Value: id}, {Key: "type", Value: kind}}
		places, ms = append(places, place), append(ms, m)
		return nil
	})
	must(s.b, err)
	return places, ms
}
