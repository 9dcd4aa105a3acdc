// Checkout is the program of docs/payments.md: it takes orders, and charges and refunds them with
// Stripe. Its tests use a loopback server that follows https://docs.stripe.com/idempotency.
package main

import (
	"context"
	"encoding/json"
	"errors"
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
	s := shop{sc, app.Steps()}
	type handlers = map[string]consumer.Handler[pgx.Tx]
	app.Consume(ackafter.Consumer{Name: "orders", Source: app.Local("orders"), Workers: 8, Handler: consumer.Mux[pgx.Tx]{
		Handlers: handlers{"charge": consumer.JSON(s.charge), "ship": consumer.JSON(ship), "expire": consumer.JSON(expire), "refund": consumer.JSON(s.refund)},
		Unknown:  consumer.FailUnknown,
	}})
	app.Consume(ackafter.Consumer{Name: "stripe", Source: hooks, Unordered: true, Handler: consumer.Mux[pgx.Tx]{
		Handlers: handlers{"payment_intent.succeeded": consumer.JSON(confirmed)},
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

type command struct{ Order, Card string }

// send writes a command. Those of one order share a topic and key, so each waits for the one before.
func send(ctx context.Context, tx pgx.Tx, kind string, c command, notBefore time.Time) error {
	body, _ := json.Marshal(c) // strings always marshal
	return outbox.Write(ctx, tx, outbox.Event{Destination: "orders", Topic: "orders", Key: c.Order, Type: kind, Body: body, NotBefore: notBefore})
}

func place(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	id := operation.ID(ctx)
	_, err := tx.Exec(ctx, `insert into orders (id, customer, cents, status) values ($1, $2, 500, 'open')`, id, customer(r))
	if err == nil {
		err = send(ctx, tx, "expire", command{Order: id}, time.Now().Add(time.Hour))
	}
	respond(w, id, err)
}

// request only writes a command, so the work finishes even if the client gives up.
func request(kind string) func(pgx.Tx, http.ResponseWriter, *http.Request) {
	return func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		c := command{Card: r.FormValue("card")}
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

// confirmed also only writes a command, because the webhook can arrive before charge has committed.
func confirmed(ctx context.Context, tx pgx.Tx, event struct {
	Data struct{ Object stripe.PaymentIntent }
}) error {
	order := event.Data.Object.Metadata["order"]
	if order == "" { // a payment of another application
		return nil
	}
	return send(ctx, tx, "ship", command{Order: order}, time.Time{})
}

type shop struct {
	stripe *stripe.Client
	steps  *steps.Store
}

func (s shop) charge(ctx context.Context, tx pgx.Tx, c command) error {
	p := Payment{Order: c.Order, Card: c.Card}
	var status string
	err := tx.QueryRow(ctx, `select customer, cents, status from orders where id = $1`, c.Order).Scan(&p.Customer, &p.Cents, &status)
	if err != nil || status != "open" {
		return err
	}
	intent, err := Charge(ctx, s.stripe, s.steps.FromContext(ctx), p)
	if errors.Is(err, steps.ErrRefused) {
		_, err = tx.Exec(ctx, `update orders set declined = $2 where id = $1`, c.Order, err.Error()) // another card may follow
	} else if err == nil {
		_, err = tx.Exec(ctx, `update orders set status = 'paid', intent = $2 where id = $1`, c.Order, intent)
	}
	return err
}

func ship(ctx context.Context, tx pgx.Tx, c command) error {
	_, err := tx.Exec(ctx, `with o as (update orders set status = 'shipped' where id = $1 and status = 'paid' returning id)
		insert into shipments select id from o`, c.Order)
	return err
}

func expire(ctx context.Context, tx pgx.Tx, c command) error {
	_, err := tx.Exec(ctx, `update orders set status = 'expired' where id = $1 and status = 'open'`, c.Order)
	return err
}

func (s shop) refund(ctx context.Context, tx pgx.Tx, c command) error {
	var intent string
	err := tx.QueryRow(ctx, `update orders set status = 'refunded' where id = $1 and status in ('paid', 'shipped') returning intent`, c.Order).Scan(&intent)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	} else if err != nil {
		return err
	}
	return Refund(ctx, s.stripe, s.steps.FromContext(ctx), intent)
}
