//go:build unix

package docs

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
)

// billing stands for the reader's service, which has a pool for its other work.
type billing struct{ pool *pgxpool.Pool }

func newBilling(pool *pgxpool.Pool) billing { return billing{pool} }

func (billing) book(ctx context.Context, tx pgx.Tx, p payment) error {
	return inbox.ExecOne(ctx, tx, `update accounts set balance = balance + $2 where id = $1`, p.Account, p.Cents)
}

func migrateBilling(ctx context.Context, pool *pgxpool.Pool) error {
	_, err := pool.Exec(ctx, `create table public.accounts (id bigint primary key, balance bigint not null)`)
	return err
}

func newConsumer(pool *pgxpool.Pool, source consumer.Source) ackafter.Consumer {
	service := newBilling(pool) // your code
	return ackafter.Consumer{
		Name:    "billing",
		Source:  source,
		Handler: consumer.JSON(service.book), // func(context.Context, pgx.Tx, payment) error
		Configure: func(c *consumer.Config[pgx.Tx]) {
			c.MessageID = paymentID // your lines of step 2
		},
	}
}

func runBilling(ctx context.Context, url string, brokers []string, group, topic string) error {
	app, err := ackafter.Open(ctx, ackafter.Config{DatabaseURL: url, Keep: 30 * 24 * time.Hour})
	if err != nil {
		return err
	}
	defer app.Close()
	source := kafka.Group(brokers, group, topic) // or rabbitmq.Queue(amqpURL, queue)
	app.Consume(newConsumer(app.Pool(), source))
	return app.Run(ctx)
}

func TestReplacingTheLoop(t *testing.T) {
	t.Parallel()
	topic := newTopic(t)
	databaseURL := newDatabase(t)
	pool, err := pgxpool.New(t.Context(), databaseURL)
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	require.NoError(t, migrateBilling(t.Context(), pool))
	_, err = pool.Exec(t.Context(), "insert into accounts values (7, 0)")
	require.NoError(t, err)

	runUntilStopped(t, func(ctx context.Context) error {
		return runBilling(ctx, databaseURL, topic.Brokers, topic.Group, topic.Name)
	})
	first := jsonMessage(payment{"p-1", 7, 10})
	topic.send(first, first, jsonMessage(payment{"p-2", 7, 5}))
	poll.Equal(t, "the committed offset", 3, func() int64 { return topic.Committed(0) })
	var balance int
	require.NoError(t, pool.QueryRow(t.Context(), "select balance from accounts").Scan(&balance))
	require.Equal(t, 15, balance)
}

// newDatabase returns the URL of an empty database, for code that uses the default schema.
func newDatabase(t *testing.T) string {
	server := pgtest.Pool(t, pgtest.URL(t))
	t.Cleanup(server.Close)
	name := "test_" + strings.ToLower(rand.Text())
	_, err := server.Exec(t.Context(), "create database "+name+" template template0")
	require.NoError(t, err)
	t.Cleanup(func() {
		_, err := server.Exec(context.Background(), "drop database "+name+" with (force)")
		assert.NoError(t, err)
	})
	address, err := url.Parse(pgtest.URL(t))
	require.NoError(t, err)
	address.Path = name
	return address.String()
}

func TestTestingTheMovedHandler(t *testing.T) {
	t.Setenv("DATABASE_URL", pgtest.URL(t))
	consumertest.Run(t, consumertest.Case{
		Template: "template0",
		Migrate:  migrateBilling, // your func(context.Context, *pgxpool.Pool) error
		Setup:    `insert into accounts values (7, 0)`,
		Worker:   func(e consumertest.Env) consumer.Config[pgx.Tx] { return newConsumer(e.Pool, nil).RunnerConfig() },
		Messages: consumertest.JSON(payment{"p-1", 7, 10}, payment{"p-2", 7, 5}),
		Strict:   true,
	})
}

type order struct {
	ID    string
	Items []string
}

var errSoldOut = errors.New("an item is sold out")

const (
	takeItem     = `update stock set count = count - 1 where item = $1`
	recordResult = `insert into handled values ($1)`
)

// reserve fails with errSoldOut for an item that has no row, and violates a constraint for one whose count is zero.
func reserve(ctx context.Context, tx pgx.Tx, o order) error {
	for _, item := range o.Items {
		tag, err := tx.Exec(ctx, takeItem, item)
		if err != nil {
			return err
		}
		if tag.RowsAffected() == 0 {
			return errSoldOut
		}
		if err := outbox.Write(ctx, tx, outbox.Event{ID: o.ID + "/" + item, Topic: "reserved"}); err != nil {
			return err
		}
	}
	_, err := tx.Exec(ctx, recordResult, o.ID+" reserved")
	return err
}

func refuse(ctx context.Context, tx pgx.Tx, o order) error {
	_, err := tx.Exec(ctx, recordResult, o.ID+" refused")
	return err
}

func placeOrder(ctx context.Context, tx pgx.Tx, o order) error {
	err := pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return reserve(ctx, tx, o) }) // a savepoint
	var violation *pgconn.PgError
	if errors.Is(err, errSoldOut) || (errors.As(err, &violation) && violation.ConstraintName == "stock_not_negative") {
		return refuse(ctx, tx, o) // records or publishes the refusal, and returns nil
	}
	return err
}

// placeOrderSQL is placeOrder with the statements that the page gives for a *sql.Tx.
func placeOrderSQL(ctx context.Context, tx *sql.Tx, o order) error {
	if _, err := tx.ExecContext(ctx, "savepoint refusal"); err != nil {
		return err
	}
	err := reserveSQL(ctx, tx, o)
	var violation *pgconn.PgError
	if errors.Is(err, errSoldOut) || (errors.As(err, &violation) && violation.ConstraintName == "stock_not_negative") {
		if _, err := tx.ExecContext(ctx, "rollback to savepoint refusal"); err != nil {
			return err
		}
		_, err = tx.ExecContext(ctx, recordResult, o.ID+" refused")
	}
	return err
}

func reserveSQL(ctx context.Context, tx *sql.Tx, o order) error {
	for _, item := range o.Items {
		err := tx.QueryRowContext(ctx, takeItem+" returning count", item).Scan(new(int))
		if errors.Is(err, sql.ErrNoRows) {
			return errSoldOut
		}
		if err != nil {
			return err
		}
		if err := outbox.WriteSQL(ctx, tx, outbox.Event{ID: o.ID + "/" + item, Topic: "reserved"}); err != nil {
			return err
		}
	}
	_, err := tx.ExecContext(ctx, recordResult, o.ID+" reserved")
	return err
}

func TestRefusedOrderTakesNoEffect(t *testing.T) {
	t.Parallel()
	for name, handler := range map[string]consumer.Handler[pgx.Tx]{
		"pgx":          consumer.JSON(placeOrder),
		"database/sql": inbox.SQL(consumer.JSON(placeOrderSQL).Handle),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onBoth().run(t, func(t *testing.T, b broker) {
				s := newService(t)
				s.db.MustExec(t, `create table %s.stock (item text, count int constraint stock_not_negative check (count >= 0));
					insert into %s.stock values ('pen', 10), ('ink', 0)`)
				send := func(id string, items ...string) { b.send(jsonMessage(order{id, items}, "message-id", id)) }
				send("o-1", "pen", "paper")
				send("o-2", "pen", "ink")
				s.start(ackafter.Consumer{Source: b.source(), Handler: handler})
				s.awaitRows(2, "processed_messages")
				require.Zero(t, s.rows("failed_messages"), "a retry could fulfill the order")

				s.db.MustExec(t, "update %s.stock set count = 10 where item = 'ink'")
				send("o-2", "pen", "ink")
				send("o-3", "pen", "ink")
				s.awaitEffect("o-3 reserved")
				require.Equal(t, []string{"o-1 refused", "o-2 refused", "o-3 reserved"}, s.effects())
				require.Equal(t, 2, s.rows("stock where count = 9"), "only o-3 may take items")
				require.Equal(t, 2, s.rows("outbox"), "only o-3 may write events")
			})
		})
	}
}

func registerPublisher(app *ackafter.App, amqpURL, exchange string) error {
	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{URL: amqpURL, Exchange: exchange})
	if err != nil {
		return err
	}
	app.Publish(publisher)
	return nil
}

// Two tenants use one payment ID, so the receiver would skip an event whose ID were derived from that alone.
func TestMovedHandlerPublishesOneEventPerMessage(t *testing.T) {
	t.Parallel()
	in, out := newQueue(t), newQueue(t)
	s := newService(t)
	require.NoError(t, registerPublisher(s.app, out.url, "amq.topic"))
	topic := out.name + ".booked"
	publish := func(ctx context.Context, tx pgx.Tx, p payment) error {
		body := consumer.MessageFrom(ctx).Body
		headers := consumer.Headers{{Key: "content-type", Value: []byte("application/json")}}
		return outbox.Write(ctx, tx, outbox.Event{Topic: topic, Key: fmt.Sprint(p.Account), Headers: headers, Body: body})
	}
	scoped := idDecisionOf(t, "An ID that is unique only per tenant or type").configure
	s.start(ackafter.Consumer{Source: in.source(), Handler: consumer.JSON(publish), Configure: scoped})
	receiver := newService(t)
	receiver.start(ackafter.Consumer{Source: out.source(), Handler: consumer.JSON(receiver.book)})

	first := jsonMessage(payment{"p-1", 7, 1}, "tenant", "a")
	in.send(first, first, jsonMessage(payment{"p-1", 7, 2}, "tenant", "b"), jsonMessage(payment{"p-2", 7, 3}, "tenant", "a"))
	receiver.awaitEffect("3")
	require.Equal(t, []string{"1", "2", "3"}, receiver.effects())
}
