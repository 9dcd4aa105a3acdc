package forwarding

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/bench/internal/latency"
	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/turns"
	"github.com/ackafter/ackafter/internal/util/syncutil"
	"github.com/ackafter/ackafter/outbox"
)

const (
	distantPartitions = 64
	distantBacklog    = 20_000

	steadyRounds       = 6
	steadyTransactions = 40 // in one turn
	steadyEvents       = 10 // in one transaction
	steadyInterval     = 50 * time.Millisecond
)

// BenchmarkCompareDistant publishes a backlog to many partitions of a distant broker.
func BenchmarkCompareDistant(b *testing.B) {
	s := newFixture(b, distantPartitions)
	var contenders []turns.Contender
	for _, distance := range []time.Duration{2 * time.Millisecond, 20 * time.Millisecond} {
		contenders = append(contenders,
			turns.Contender{Name: fmt.Sprint("franz-loop-", distance), Turn: s.drain(s.newFranzLoop(distance))},
			turns.Contender{Name: fmt.Sprint("dispatcher-", distance), Turn: s.drain(s.newDefaultDispatcher(distance))})
	}
	turns.Compare(b, rounds, contenders...)
}

// BenchmarkCompareDelay publishes at a steady rate. Its rates are the inverse of the median delay in seconds.
func BenchmarkCompareDelay(b *testing.B) {
	const distance = 20 * time.Millisecond
	s := newFixture(b, distantPartitions)
	turns.Compare(b, steadyRounds,
		turns.Contender{Name: "franz-loop-steady", Turn: s.trickle(s.newFranzLoop(distance))},
		turns.Contender{Name: "dispatcher-steady", Turn: s.trickle(s.newDefaultDispatcher(distance))})
}

// relay is an outbox and its dispatcher. It keeps its connections to Kafka between turns.
type relay interface {
	// write commits events, and wakes the dispatcher if it runs.
	write(events []outbox.Event)
	// start runs the dispatcher, which reports the body of each confirmed event.
	start(confirmed chan<- []byte) (stop func())
}

func (s *fixture) drain(f relay) func() float64 {
	return func() float64 {
		f.write(s.events(distantBacklog))
		confirmed := make(chan []byte, distantBacklog)
		began := time.Now()
		defer f.start(confirmed)()
		s.receive(confirmed, distantBacklog, func([]byte) {})
		return distantBacklog / time.Since(began).Seconds()
	}
}

// trickle writes the time of each transaction into the bodies of its events.
func (s *fixture) trickle(f relay) func() float64 {
	const total = steadyTransactions * steadyEvents
	return func() float64 {
		confirmed := make(chan []byte, total)
		defer f.start(confirmed)()
		began := time.Now()
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			ticker := time.NewTicker(steadyInterval)
			defer ticker.Stop()
			for events := range slices.Chunk(s.events(total), steadyEvents) {
				<-ticker.C
				binary.BigEndian.PutUint64(events[0].Body, uint64(time.Since(began))) // the events share their body
				f.write(events)
			}
		})
		var delays []time.Duration
		s.receive(confirmed, total, func(body []byte) {
			delays = append(delays, time.Since(began)-time.Duration(binary.BigEndian.Uint64(body)))
		})
		slices.Sort(delays)
		return 1 / delays[total/2].Seconds()
	}
}

func (s *fixture) receive(confirmed <-chan []byte, n int, each func(body []byte)) {
	limit := time.After(roundLimit)
	for left := n; left > 0; left-- {
		select {
		case body := <-confirmed:
			each(body)
		case <-limit:
			s.b.Fatalf("%d events are not published", left)
		}
	}
}

type defaultDispatcher struct {
	*fixture
	publisher *kafka.Publisher
	running   *outbox.Dispatcher // nil between turns
}

func (s *fixture) newDefaultDispatcher(distance time.Duration) *defaultDispatcher {
	publisher, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: s.topic.Brokers, Dial: latency.Add(new(net.Dialer).DialContext, distance)})
	must(s.b, err)
	s.b.Cleanup(func() { must(s.b, publisher.Close()) })
	return &defaultDispatcher{fixture: s, publisher: publisher}
}

func (d *defaultDispatcher) write(events []outbox.Event) {
	ctx := d.b.Context()
	must(d.b, pgx.BeginFunc(ctx, d.Pool, func(tx pgx.Tx) error { return outbox.Writer{Schema: d.Schema}.Write(ctx, tx, events...) }))
	if d.running != nil {
		d.running.Wake()
	}
}

func (d *defaultDispatcher) start(confirmed chan<- []byte) (stop func()) {
	var err error
	d.running, err = outbox.New(outbox.Config{
		Pool: d.Pool, Schema: d.Schema, Workers: 4, Publisher: reporter{d.publisher, d.publisher, confirmed},
		Logger: slog.New(slog.NewTextHandler(d.b.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	must(d.b, err)
	stopRunning := start(d.b, d.running)
	return func() {
		stopRunning()
		d.running = nil
		d.MustExec(d.b, "truncate %s.outbox")
	}
}

// reporter reports confirmed events. It has no Close method, so the dispatcher leaves the connections open.
type reporter struct {
	brokers.Targeter
	publisher brokers.Publisher
	confirmed chan<- []byte
}

func (r reporter) Publish(ctx context.Context, ms []*consumer.Message) []error {
	results := r.publisher.Publish(ctx, ms)
	for i, m := range ms {
		if results == nil || results[i] == nil {
			r.confirmed <- m.Body
		}
	}
	return results
}

// franzLoop is a dispatcher written with pgx and franz-go, without failure handling.
type franzLoop struct {
	*fixture
	client  *kgo.Client
	written chan struct{}
}

func (s *fixture) newFranzLoop(distance time.Duration) *franzLoop {
	s.MustExec(s.b, `create table if not exists %s.plain_outbox
(seq bigserial primary key, id uuid default gen_random_uuid(), topic text, key text, type text, body bytea)`)
	client, err := kgo.NewClient(kgo.SeedBrokers(s.topic.Brokers...), kgo.Dialer(latency.Add(new(net.Dialer).DialContext, distance)),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DisableClientMetrics())
	must(s.b, err)
	s.b.Cleanup(client.Close)
	return &franzLoop{fixture: s, client: client, written: make(chan struct{}, 1)}
}

func (l *franzLoop) write(events []outbox.Event) {
	_, err := l.Pool.CopyFrom(l.b.Context(), pgx.Identifier{l.Schema, "plain_outbox"}, []string{"topic", "key", "type", "body"},
		pgx.CopyFromSlice(len(events), func(i int) ([]any, error) {
			return []any{events[i].Topic, events[i].Key, events[i].Type, events[i].Body}, nil
		}))
	must(l.b, err)
	syncutil.Signal(l.written)
}

func (l *franzLoop) start(confirmed chan<- []byte) (stop func()) {
	var loop sync.WaitGroup
	stopped := make(chan struct{})
	loop.Go(func() {
		for {
			select {
			case <-l.written:
				must(l.b, pgx.BeginFunc(l.b.Context(), l.Pool, func(tx pgx.Tx) error { return l.forward(tx, confirmed) }))
			case <-stopped:
				return
			}
		}
	})
	return func() {
		close(stopped)
		loop.Wait()
		l.MustExec(l.b, "truncate %s.plain_outbox")
	}
}

// forward publishes and deletes one batch.
func (l *franzLoop) forward(tx pgx.Tx, confirmed chan<- []byte) error {
	const batchSize = 1000
	ctx := l.b.Context()
	var read []int64
	rows, _ := tx.Query(ctx, l.SQL("select seq, id::text, topic, key, type, body from %s.plain_outbox order by seq limit $1 for update"), batchSize)
	records, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (*kgo.Record, error) {
		var seq int64
		r := &kgo.Record{Headers: []kgo.RecordHeader{{Key: "id"}, {Key: "type"}}}
		err := row.Scan(&seq, &r.Headers[0].Value, &r.Topic, &r.Key, &r.Headers[1].Value, &r.Value)
		read = append(read, seq)
		return r, err
	})
	if err != nil {
		return err
	}
	if err := l.client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	for _, r := range records {
		confirmed <- r.Value
	}
	if len(records) == batchSize {
		syncutil.Signal(l.written)
	}
	_, err = tx.Exec(ctx, l.SQL("delete from %s.plain_outbox where seq = any ($1)"), read)
	return err
}
