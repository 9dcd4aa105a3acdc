//go:build unix

package promises

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/inbox"
)

func TestNoLostMessage(t *testing.T) {
	t.Parallel()
	for _, at := range handlerPoints {
		runOnBothBrokers(t, "killed "+string(at), func(_ *testing.T, f *fixture) { killedAt(f, at) })
	}
	runOnBothBrokers(t, "stopped in the handler", stoppedInHandler)
	runWithCalls(t, "stopped in the handler", stoppedInHandler)
	runOnBothBrokers(t, "failed transactions", failedTransactions)
	runWithCalls(t, "failed transactions", failedTransactions)
	runOnBothBrokers(t, "failed handlers", failedHandlers)
	runOnBothBrokers(t, "failed handlers in a batch", func(t *testing.T, f *fixture) {
		f.settings.MaxBatch = 5
		failedHandlers(t, f)
	})
	runOnBothBrokers(t, "setting aside fails", settingAsideFails)
	runOnBothBrokers(t, "retries fail", retriesFail)
	runOnBothBrokers(t, "dead letter is lost", deadLetterIsLost)
	runOnBothBrokers(t, "two consumers", twoConsumers)
}

// A worker is killed while it has Alice's payment, after it has finished and acknowledged later messages.
func killedAt(f *fixture, at point) {
	f.settings.Workers = 4
	payment := f.always(hang, at, "alice paid")
	f.send("alice paid", "alice refunded")
	worker := f.start("billing")
	payment.await()
	f.send("bob paid")
	f.ledger.await("bob paid")
	f.broker.sendAndAwaitAck(f.message("carol paid"))

	f.kill(worker)
	payment.abort()
	f.send("alice left")
	f.start("billing")
	f.ledger.expect("bob paid", "carol paid", "alice paid", "alice refunded", "alice left")
}

// A shutdown cancels a handler, while another message waits in memory.
func stoppedInHandler(_ *testing.T, f *fixture) {
	f.settings.DrainTimeout = 100 * time.Millisecond
	handler := f.always(hang, inHandler, "alice paid")
	f.send("alice paid", "alice refunded")
	worker := f.start("billing")
	handler.await()

	worker.Stop()
	handler.abort()
	f.send("alice left")
	f.start("billing")
	f.ledger.expect("alice paid", "alice refunded", "alice left")
}

// Each message meets another error of the database, at another point.
func failedTransactions(_ *testing.T, f *fixture) {
	var payments []string
	for _, at := range handlerPoints {
		for _, do := range []action{fail, deadlock, disconnect} {
			payment := fmt.Sprintf("alice paid: %s %s", do, at)
			f.once(do, at, payment)
			payments = append(payments, payment)
		}
	}
	payments = append(payments, "alice left")
	f.start("billing")
	f.send(payments...)
	f.ledger.expect(payments...)
}

// bugs are the ways in which a handler can fail, by the body of the message.
var bugs = map[string]func(context.Context, pgx.Tx) error{
	"error":     func(context.Context, pgx.Tx) error { return errors.New("a bug") },
	"permanent": func(context.Context, pgx.Tx) error { return consumer.Permanent(errors.New("a bug")) },
	"postponed": func(context.Context, pgx.Tx) error { return consumer.Postpone(time.Hour, day, errors.New("too early")) },
	"canceled":  func(context.Context, pgx.Tx) error { return context.Canceled },
	"panic":     func(context.Context, pgx.Tx) error { panic("a bug") },
	"ExecOne":   func(ctx context.Context, tx pgx.Tx) error { return inbox.ExecOne(ctx, tx, changeNoRow) },
	"QueueOne":  func(_ context.Context, tx pgx.Tx) error { return inbox.QueueOne(tx, changeNoRow) },
	"Queue":     func(_ context.Context, tx pgx.Tx) error { return inbox.Queue(tx, "select 1/0") },
	"ignored SQL error": func(ctx context.Context, tx pgx.Tx) error {
		_, _ = tx.Exec(ctx, "select 1/0")
		return nil
	},
	"unknown type": func(ctx context.Context, tx pgx.Tx) error {
		return consumer.Mux[pgx.Tx]{}.Handle(ctx, tx, &consumer.Message{Type: "payment.disputed"})
	},
	"invalid JSON": func(ctx context.Context, tx pgx.Tx) error {
		handler := consumer.JSON(func(context.Context, pgx.Tx, struct{ Cents int }) error { return nil })
		return handler.Handle(ctx, tx, &consumer.Message{Body: []byte(`{"Cents": "many"}`)})
	},
}

const changeNoRow = "update ledger set entry = '' where false"

// buggy books all parts of a message, and then fails until it is repaired.
func buggy(app *ackafter.App, s settings) error {
	return s.consume(app, func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if err := book(ctx, tx, describe(m, m.Headers.Get("currency"))); err != nil || s.Repaired {
			return err
		}
		return bugs[string(m.Body)](ctx, tx)
	})
}

func describe(m *consumer.Message, currency string) string {
	return fmt.Sprintf("ID %s, key %s, time %d, currency %s, body %s", m.ID, m.Key, m.Time.Unix(), currency, m.Body)
}

// However a handler fails, its changes roll back and its message is set aside intact. So is a message without an ID.
func failedHandlers(t *testing.T, f *fixture) {
	worker := f.start("buggy")
	f.send(slices.Sorted(maps.Keys(bugs))...)
	var intact []string
	for bug := range bugs {
		intact = append(intact, describe(f.message(bug), "EUR"))
	}
	f.broker.send(&consumer.Message{Body: []byte("no ID")})
	f.awaitSetAside("no ID")
	for bug := range bugs {
		f.awaitSetAside(bug)
	}
	worker.Stop()
	require.Empty(t, f.ledger.entries())

	for bug := range bugs {
		f.retryAsOperator(bug)
	}
	f.settings.Repaired = true
	f.start("buggy")
	f.ledger.expectInAnyOrder(intact...)
}

// The database cannot store a failed message at first, nor the one that waits behind it.
func settingAsideFails(_ *testing.T, f *fixture) {
	bug := f.always(fail, inHandler, "alice paid")
	for _, text := range []string{"alice paid", "alice refunded"} {
		f.once(disconnect, settingAside, text)
		f.once(fail, settingAside, text)
	}
	f.send("alice paid", "alice refunded", "alice left")
	f.start("billing")
	f.awaitSetAside("alice left")

	bug.end()
	f.finishRetries()
	f.ledger.expect("alice paid", "alice refunded", "alice left")
}

// A message fails at the commit of all its retries. When an operator retries it, the worker is killed.
func retriesFail(_ *testing.T, f *fixture) {
	bug := f.always(fail, atCommit, "alice paid")
	f.send("alice paid")
	worker := f.start("billing")
	f.exhaustRetries("alice paid")

	bug.end()
	handler := f.always(hang, inHandler, "alice paid")
	f.retryAsOperator("alice paid")
	handler.await()
	f.kill(worker)
	handler.abort()

	f.start("billing")
	f.finishRetries()
	f.ledger.expect("alice paid")
}

// deadLetters sends every message to a dead-letter queue.
func deadLetters(app *ackafter.App, s settings) error {
	source, err := s.source()
	if err != nil {
		return err
	}
	destination, err := s.deadLetter()
	if err != nil {
		return err
	}
	c := s.consumer(app, source, func(context.Context, pgx.Tx, *consumer.Message) error {
		return consumer.Permanent(errors.New("invalid amount"))
	})
	c.Unordered = true
	configure := c.Configure
	c.Configure = func(c *consumer.Config[pgx.Tx]) {
		configure(c)
		c.DeadLetter = destination
	}
	app.Consume(c)
	return nil
}

// The network loses a dead letter three times, which is more often than a broker's client resends it.
func deadLetterIsLost(t *testing.T, f *fixture) {
	dead := f.broker.sibling()
	dead.create()
	f.settings.OutputTopic = dead.name()
	for range 3 {
		f.network.CutBefore(faultproxy.Request, "invalid amount")
	}
	f.start("deadLetters")
	f.broker.sendAndAwaitAck(f.message("alice paid"))
	require.Equal(t, []string{"alice paid"}, f.received(dead))
}

// One consumer's record does not make another consumer skip the message. Nor does a similar ID with the same body.
func twoConsumers(_ *testing.T, f *fixture) {
	worker := f.start("billing")
	f.send("alice paid")
	f.ledger.await("alice paid")
	worker.Stop()

	f.settings.Consumer = "shipping"
	f.settings.Group += "-shipping"
	if _, isQueue := f.broker.(*rabbitQueue); isQueue { // each consumer needs its own
		f.broker = f.broker.sibling()
		f.broker.create()
		f.settings.Topic = f.broker.name()
	}
	another := f.message("alice paid")
	another.ID = "alice Paid"
	f.broker.send(f.message("alice paid"), another, f.message("alice left"))
	f.start("billing")
	f.ledger.expect("alice paid", "alice paid", "alice paid", "alice left")
}
