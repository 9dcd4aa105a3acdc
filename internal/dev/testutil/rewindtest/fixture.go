package rewindtest

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// fixture is a topic with one partition, whose messages are numbered and have one key, and a ledger.
type fixture struct {
	*kafkatest.Topic
	t         *testing.T
	db        *pgtest.DB
	pool      *pgxpool.Pool // of the workers
	newSource NewSource
	sent      int
	keyless   bool // send omits the key
}

func newFixture(t *testing.T, newSource NewSource, databaseURL string) *fixture {
	f := &fixture{Topic: kafkatest.New(t, kafkatest.Brokers(t), 1), t: t, db: pgtest.On(t, databaseURL), newSource: newSource}
	f.pool = f.db.Pool
	f.db.MustExec(t, "create table %s.ledger (n int, position serial)")
	return f
}

func (f *fixture) send(n int) {
	ms := make([]kafkago.Message, n)
	for i := range ms {
		ms[i] = kafkago.Message{Key: []byte("account"), Value: []byte(strconv.Itoa(f.sent))}
		if f.keyless {
			ms[i].Key = nil
		}
		f.sent++
	}
	f.Write(0, 0, ms...)
}

func (f *fixture) book(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	_, err := tx.Exec(ctx, f.db.SQL("insert into %s.ledger (n) values ($1::text::int)"), string(m.Body))
	return err
}

// wrapper hides every optional method of its source.
type wrapper struct{ consumer.Source }

func (w wrapper) Unwrap() consumer.Source { return w.Source }

type option func(*consumer.Config[pgx.Tx])

type worker struct {
	*consumer.Runner[pgx.Tx]
	cancel func()
	wait   func() error
}

func (f *fixture) start(options ...option) *worker {
	in, err := inbox.NewWithConfig(f.pool, inbox.Config{Schema: f.db.Schema})
	require.NoError(f.t, err)
	config := consumer.Config[pgx.Tx]{
		Subscriber: "billing", Source: wrapper{f.newSource(f.t, f.Topic)}, Inbox: in,
		MessageID: func(m *consumer.Message) (string, error) { return string(m.Body), nil },
		Handler:   consumer.HandlerFunc[pgx.Tx](f.book),
		Logger:    slog.New(slog.DiscardHandler),
	}
	for _, change := range options {
		change(&config)
	}
	runner, err := consumer.New(config)
	require.NoError(f.t, err)
	ctx, cancel := context.WithTimeout(context.Background(), 4*kafkatest.Limit)
	done := make(chan error, 1)
	go func() { done <- runner.Run(ctx) }()
	w := &worker{Runner: runner, cancel: cancel, wait: sync.OnceValue(func() error { return <-done })}
	f.t.Cleanup(func() { _ = w.stop() })
	return w
}

func (w *worker) stop() error {
	w.cancel()
	return w.wait()
}

// process sends n messages, and runs a worker until they are committed.
func (f *fixture) process(n int, options ...option) {
	f.send(n)
	w := f.start(options...)
	f.awaitCommit()
	require.NoError(f.t, w.stop())
}

func (f *fixture) awaitCommit() {
	f.t.Helper()
	poll.Until(f.t, "every offset is committed", func() bool { return f.Committed(0) == int64(f.sent) })
}

func (f *fixture) booked() int { return f.db.Int(f.t, "select count(*) from %s.ledger") }

// awaitLedger waits until the ledger has want, in that order.
func (f *fixture) awaitLedger(want []int) {
	f.t.Helper()
	poll.Until(f.t, "the ledger is complete", func() bool { return f.booked() >= len(want) })
	var got []int
	require.NoError(f.t, f.db.QueryRow(f.t.Context(), f.db.SQL("select array_agg(n order by position) from %s.ledger")).Scan(&got))
	require.Equal(f.t, want, got)
}

func numbers(from, to int) (all []int) {
	for n := from; n < to; n++ {
		all = append(all, n)
	}
	return all
}

// backup copies the tables, and returns a function that puts their rows back in one transaction.
// The server and its files stay the same, so only the checkpoints reveal the restore.
func (f *fixture) backup() (restore func()) {
	var copies, deletes, inserts string
	for _, table := range []string{"processed_messages", "failed_messages", "checkpoints", "ledger"} {
		name := f.db.Table(table)
		copies += fmt.Sprintf("drop table if exists %[1]s_backup; create table %[1]s_backup as table %[1]s;", name)
		deletes = fmt.Sprintf("lock %[1]s; delete from %[1]s;", name) + deletes
		inserts += fmt.Sprintf("insert into %[1]s overriding system value table %[1]s_backup;", name)
	}
	f.db.MustExec(f.t, copies)
	return func() {
		poll.Until(f.t, "the restore does not deadlock with a worker", func() bool {
			_, err := f.db.Exec(f.t.Context(), deletes+inserts)
			return err == nil
		})
	}
}
