package consumertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/tables/outboxrow"
)

// maxCommands ends a handler that keeps sending its own command.
const maxCommands = 10_000

// takeCommandSQL deletes the next command of a queue. Due timers follow the other commands, as they would in production.
const takeCommandSQL = `with command as (
	delete from {schema}.outbox where destination = $1 and seq = (select min(seq) from {schema}.outbox where destination = $1)
	returning id, aggregateid, type, payload
), timer as (
	delete from {schema}.outbox_scheduled where destination = $1 and not exists (select from command) and seq = (
		select seq from {schema}.outbox_scheduled where destination = $1 and not_before <= clock_timestamp() order by not_before, seq limit 1)
	returning id, aggregateid, type, payload
)
table command union all table timer`

// WorkQueue passes each command that waits in queue to [Work], in order, until none is left. That includes the commands that
// the test has sent in tx, those that their handlers send, and the timers that are due. handler is that of queue.Handler.
// To run a later timer, first move it in tx:
//
//	update ackafter.outbox_scheduled set not_before = now()
//
// WorkQueue returns the first error, and retries nothing. As a consumer does, it runs an ID only once in a test, and returns
// consumer.ErrMismatch for a copy with another value. The database needs the library's tables; see migrations.Apply.
// A command that another transaction has committed to the queue runs too, so do not share the queue with a running app.
func WorkQueue(ctx context.Context, t testing.TB, tx pgx.Tx, queue *command.Queue, handler consumer.Handler[pgx.Tx]) error {
	t.Helper()
	if tx == nil || tx.Conn() == nil || queue == nil {
		t.Fatalf("consumertest.WorkQueue: it needs a queue, and a transaction on PostgreSQL")
	}
	take := pgtext.InSchema(outboxrow.SchemaOn(tx.Conn(), queue.Writer.Schema), takeCommandSQL)
	for range maxCommands {
		m := &consumer.Message{Topic: queue.Name}
		err := tx.QueryRow(ctx, take, queue.Name).Scan(&m.ID, &m.Key, &m.Type, &m.Body)
		switch {
		case errors.Is(err, pgx.ErrNoRows):
			return nil
		case err != nil:
			return fmt.Errorf("consumertest.WorkQueue: take a command of %q: %w", queue.Name, err)
		}
		if err := workOnce(ctx, t, tx, handler, m); err != nil {
			return fmt.Errorf("command %s: %w", m.ID, err)
		}
	}
	return fmt.Errorf("consumertest.WorkQueue: the queue %q is not empty after %d commands", queue.Name, maxCommands)
}

// workOnce is Work, unless the test has already handled the ID of m.
func workOnce(ctx context.Context, t testing.TB, tx pgx.Tx, handler consumer.Handler[pgx.Tx], m *consumer.Message) error {
	t.Helper()
	key := commandKey{t.Name(), m.Topic, m.ID}
	if body, handled := namesInTests.Load(key); handled {
		if !bytes.Equal(body.([]byte), m.Body) {
			return consumer.ErrMismatch
		}
		return nil
	}
	if err := Work(ctx, t, tx, handler, m); err != nil {
		return err
	}
	namesInTests.Store(key, m.Body)
	t.Cleanup(func() { namesInTests.Delete(key) })
	return nil
}

// commandKey is the key in namesInTests for the body of a command that a test has handled.
type commandKey struct{ test, queue, id string }
