// Checkout is the program of docs/payments.md: it takes orders, and charges and refunds them with
// Stripe. Its tests use a loopback server that follows https://docs.stripe.com/idempotency.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stripe/stripe-go/v85"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/operation"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
	"github.com/ackafter/ackafter/webhook"
)

func main() {
	listener, err := net.Listen("tcp", "localhost:8080")
	if err == nil {
		err = run(context.Background(), listener, stripe.NewClient(os.Getenv("STRIPE_KEY")))
	}
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, listener net.Listener, sc *stripe.Client) error {
	app, err := ackafter.Open(ctx, ackafter.Config{DatabaseURL: os.Getenv("DATABASE_URL"), Keep: 30 * 24 * time.Hour})
	if err != nil {
		return err
	}
	defer app.Close()
	keys, keysErr := app.Keys(idempotency.Config{Tenant: customer})
	hooks, hooksErr := app.Webhook(webhook.Config{Name: "stripe", Verifier: webhook.Stripe(os.Getenv("WEBHOOK_SECRET"))})
	if err := errors.Join(keysErr, hooksErr); err != nil {
		return err
	}
	commands := shop{sc, app.Steps()}.commands()
	app.Consume(ackafter.Consumer{Name: "orders", Source: app.Local("orders"), Workers: 8, Handler: consumer.Mux[pgx.Tx]{
		Handlers: commands,
		Unknown:  consumer.FailUnknown,
	}})
	app.Consume(ackafter.Consumer{Name: "stripe", Source: hooks, Unordered: true, Handler: consumer.Mux[pgx.Tx]{
		Handlers: handlers{"payment_intent.succeeded": consumer.JSON(decided), "payment_intent.payment_failed": consumer.JSON(decided)},
		Unknown:  consumer.SkipUnknown,
	}})
	api := http.NewServeMux()
	api.Handle("POST /orders", keys.Handle("place", place))
	api.Handle("POST /orders/{id}/pay", keys.Handle("pay", request("charge")))
	api.Handle("POST /orders/{id}/refund", keys.Handle("refund", request("refund")))
	api.Handle("POST /stripe", hooks)
	app.Add(consumer.HTTPServer{Listener: listener, Handler: api})
	return app.Run(ctx)
}

// customer stands in for your authentication, and returns a Stripe customer ID.
func customer(r *http.Request) string { return r.Header.Get("X-Customer") }

type command struct {
	Order string
	Card  string // to charge
	Paid  string // an intent that has succeeded, according to a webhook
	id    string // of the event; empty for the default
}

// send writes a command. Those of one order share a topic and key, so each waits for the one before.
func send(ctx context.Context, tx pgx.Tx, kind string, c command, notBefore time.Time) error {
	body, _ := json.Marshal(c) // strings always marshal
	return outbox.Write(ctx, tx, outbox.Event{ID: c.id, Destination: "orders", Topic: "orders", Key: c.Order, Type: kind, Body: body, NotBefore: notBefore})
}

func place(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	id := operation.ID(ctx)
	_, err := tx.Exec(ctx, `insert into orders (id, customer, cents, status) values ($1, $2, 500, 'open')`, id, customer(r))
	if err == nil {
		err = send(ctx, tx, "expire", command{Order: id, id: id}, inAnHour())
	}
	respond(w, id, err)
}

// request only writes a command, so the work finishes even if the client gives up.
func request(kind string) func(pgx.Tx, http.ResponseWriter, *http.Request) {
	return func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		c := command{Card: r.FormValue("card"), id: operation.ID(r.Context())} // the same if the request is repeated after a restore
		err := tx.QueryRow(r.Context(), `select id from orders where id = $1 and customer = $2`, r.PathValue("id"), customer(r)).Scan(&c.Order)
		if err == nil {
			err = send(r.Context(), tx, kind, c, time.Time{})
		}
		respond(w, c.Order, err)
	}
}

func respond(w http.ResponseWriter, order string, err error) {
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		http.Error(w, "no such order", http.StatusNotFound)
	case err != nil:
		log.Print(err)
		http.Error(w, "try again", http.StatusServiceUnavailable)
	default:
		_ = json.NewEncoder(w).Encode(order)
	}
}

// decided also only writes a command, because the webhook can arrive before charge has committed.
func decided(ctx context.Context, tx pgx.Tx, event struct {
	Data struct{ Object stripe.PaymentIntent }
}) error {
	intent := event.Data.Object
	c := command{Order: intent.Metadata["order"]}
	if c.Order == "" { // a payment of another application
		return nil
	}
	if intent.Status == stripe.PaymentIntentStatusSucceeded {
		c.Paid = intent.ID
	}
	return send(ctx, tx, "settle", c, time.Time{})
}

type shop struct {
	stripe *stripe.Client
	steps  *steps.Store
}

type handlers = map[string]consumer.Handler[pgx.Tx]

func (s shop) commands() handlers {
	return handlers{
		"charge": consumer.JSON(s.charge),
		"settle": consumer.JSON(s.settle),
		"ship":   consumer.JSON(ship),
		"expire": consumer.JSON(expire),
		"refund": consumer.JSON(s.refund),
	}
}

type order struct {
	customer, status, intent string
	cents                    int64
}

// load takes no lock, because the commands of an order run one at a time.
func load(ctx context.Context, tx pgx.Tx, id string) (o order, err error) {
	err = tx.QueryRow(ctx, `select customer, status, coalesce(intent, ''), cents from orders where id = $1`, id).
		Scan(&o.customer, &o.status, &o.intent, &o.cents)
	return o, err
}

func setStatus(ctx context.Context, tx pgx.Tx, id, status string) error {
	return inbox.ExecOne(ctx, tx, `update orders set status = $2 where id = $1`, id, status)
}

func (s shop) charge(ctx context.Context, tx pgx.Tx, c command) error {
	o, err := load(ctx, tx, c.Order)
	if err != nil || o.status != "open" {
		return err
	}
	intent, outcome := Charge(ctx, s.stripe, s.steps.FromContext(ctx), Payment{Order: c.Order, Customer: o.customer, Card: c.Card, Cents: o.cents})
	return book(ctx, tx, c.Order, intent, outcome)
}

// book records the outcome of a payment. Any other error fails the command, which is then retried.
func book(ctx context.Context, tx pgx.Tx, id, intent string, outcome error) error {
	const update = `update orders set status = $2, intent = $3, declined = $4 where id = $1`
	switch {
	case outcome == nil:
		if err := inbox.ExecOne(ctx, tx, update, id, "paid", intent, nil); err != nil {
			return err
		}
		return send(ctx, tx, "ship", command{Order: id}, time.Time{})
	case errors.Is(outcome, ErrPending):
		if err := inbox.ExecOne(ctx, tx, update, id, "pending", intent, nil); err != nil {
			return err
		}
		return send(ctx, tx, "settle", command{Order: id}, inAnHour()) // in case no webhook arrives
	case errors.Is(outcome, steps.ErrRefused):
		return inbox.ExecOne(ctx, tx, update, id, "open", nil, outcome.Error()) // another card may follow
	}
	return outcome
}

// settle asks Stripe about a pending payment, because webhooks can be late or out of order.
func (s shop) settle(ctx context.Context, tx pgx.Tx, c command) error {
	o, err := load(ctx, tx, c.Order)
	switch {
	case errors.Is(err, pgx.ErrNoRows): // an order of another environment
		return nil
	case err != nil:
		return err
	case c.Paid != "" && o.status == "open": // it was completed at Stripe, or a restore has lost its command
		o.intent = c.Paid
	case c.Paid != "" && c.Paid != o.intent:
		return consumer.Permanent(fmt.Errorf("%s has succeeded, but the order has expired or has another payment: "+
			"refund it, and discard this command", c.Paid))
	case o.status != "pending":
		return nil
	}
	return book(ctx, tx, c.Order, o.intent, Outcome(ctx, s.stripe, o.intent))
}

func ship(ctx context.Context, tx pgx.Tx, c command) error {
	_, err := tx.Exec(ctx, `with o as (update orders set status = 'shipped' where id = $1 and status = 'paid' returning id)
		insert into shipments select id from o`, c.Order)
	return err
}

func expire(ctx context.Context, tx pgx.Tx, c command) error {
	o, err := load(ctx, tx, c.Order)
	switch {
	case err != nil:
		return err
	case o.status == "pending":
		return send(ctx, tx, "expire", c, inAnHour())
	case o.status == "open":
		return setStatus(ctx, tx, c.Order, "expired")
	}
	return nil
}

func (s shop) refund(ctx context.Context, tx pgx.Tx, c command) error {
	o, err := load(ctx, tx, c.Order)
	if err != nil {
		return err
	}
	switch o.status {
	case "open", "expired", "refunded":
		return nil
	case "pending":
		return send(ctx, tx, "refund", c, inAnHour())
	}
	err = Refund(ctx, s.stripe, s.steps.FromContext(ctx), o.intent)
	if errors.Is(err, ErrDisputed) {
		return setStatus(ctx, tx, c.Order, "disputed")
	} else if err != nil {
		return err
	}
	return setStatus(ctx, tx, c.Order, "refunded")
}

func inAnHour() time.Time { return time.Now().Add(time.Hour) }
