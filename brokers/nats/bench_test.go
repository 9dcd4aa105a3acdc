package nats_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/turns"
)

const benchWorkers = 10

// BenchmarkCompareHandWritten measures an app against ten goroutines that begin, insert the ID, update,
// commit and acknowledge. Each round trip to PostgreSQL takes 1 ms longer. A turn drains a backlog,
// and ends when the server has all acknowledgements.
func BenchmarkCompareHandWritten(b *testing.B) {
	const rounds, messages = 20, 1000
	contender := func(name string, start func(*broker, *pgtest.DB, *gate)) turns.Contender {
		db := pgtest.New(b)
		db.MustExec(b, `create table %s.accounts (id int primary key, balance bigint not null default 0)`)
		db.MustExec(b, `insert into %s.accounts select generate_series(0, 999)`)
		queue := newBroker(b, jetstream.ConsumerConfig{})
		filling := new(gate)
		start(queue, db, filling)
		sent := 0
		return turns.Contender{Name: name, Turn: func() float64 {
			filling.Lock()
			queue.send(sent, messages)
			sent += messages
			began := time.Now()
			filling.Unlock()
			for queue.info().AckFloor.Stream < uint64(sent) {
				require.Less(b, time.Since(began), time.Minute)
				time.Sleep(5 * time.Millisecond)
			}
			elapsed := time.Since(began)
			require.Equal(b, sent, db.Int(b, `select sum(balance) from %s.accounts`))
			return messages / elapsed.Seconds()
		}}
	}
	turns.Compare(b, rounds, contender("hand-10-1ms", startByHand), contender("readme-1ms", startApp))
}

// gate holds the handlers back while it is locked, so that publishing is not measured.
type gate struct{ sync.Mutex }

func (g *gate) pass() {
	g.Lock()
	defer g.Unlock()
}

const updateSQL = `update %s.accounts set balance = balance + 1 where id = mod($1::int, 1000)`

func startApp(b *broker, db *pgtest.DB, filling *gate) {
	app, err := ackafter.Open(b.t.Context(), ackafter.Config{
		DatabaseURL:        pgtest.URL(b.t),
		Schema:             db.Schema,
		Keep:               30 * 24 * time.Hour,
		SkipSignalHandling: true,
		ConfigurePool:      addLatency,
		Logger:             testLogger(b.t),
	})
	require.NoError(b.t, err)
	b.t.Cleanup(app.Close)
	update := db.SQL(updateSQL)
	book := func(ctx context.Context, tx pgx.Tx, n int) error {
		filling.pass()
		return inbox.ExecOne(ctx, tx, update, n)
	}
	app.Consume(ackafter.Consumer{Name: "billing", Source: b.source(nats.Config{}), Handler: consumer.JSON(book), Workers: benchWorkers})
	background(b.t, app.Run)
}

func startByHand(b *broker, db *pgtest.DB, filling *gate) {
	db.MustExec(b.t, `create table %s.seen (subscriber text, id text, at timestamptz default now(), primary key (subscriber, id))`)
	config, err := pgxpool.ParseConfig(pgtest.URL(b.t))
	require.NoError(b.t, err)
	config.MaxConns = benchWorkers
	addLatency(config)
	pool, err := pgxpool.NewWithConfig(b.t.Context(), config)
	require.NoError(b.t, err)
	b.t.Cleanup(pool.Close)
	source, err := connect(b.t, b.url).js.Consumer(b.t.Context(), streamName, consumerName)
	require.NoError(b.t, err)

	insert := db.SQL(`insert into %s.seen values ('billing', $1) on conflict do nothing`)
	update := db.SQL(updateSQL)
	handle := func(ctx context.Context, m jetstream.Msg) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			tag, err := tx.Exec(ctx, insert, m.Headers().Get(jetstream.MsgIDHeader))
			if err == nil && tag.RowsAffected() == 1 {
				filling.pass()
				_, err = tx.Exec(ctx, update, string(m.Data()))
			}
			return err
		})
	}
	background(b.t, func(ctx context.Context) error {
		messages, err := source.Messages()
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, messages.Stop)
		deliveries := make(chan jetstream.Msg, benchWorkers)
		var workers sync.WaitGroup
		for range benchWorkers {
			workers.Go(func() {
				for m := range deliveries {
					if assert.NoError(b.t, handle(ctx, m)) {
						assert.NoError(b.t, m.Ack())
					}
				}
			})
		}
		for m, err := messages.Next(); err == nil; m, err = messages.Next() {
			deliveries <- m
		}
		close(deliveries)
		workers.Wait()
		return nil
	})
}

// addLatency relies on pgx, which writes once per round trip.
func addLatency(config *pgxpool.Config) {
	dial := config.ConnConfig.DialFunc
	config.ConnConfig.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		return slowConn{conn}, err
	}
}

type slowConn struct{ net.Conn }

func (c slowConn) Write(p []byte) (int, error) {
	time.Sleep(time.Millisecond)
	return c.Conn.Write(p)
}
