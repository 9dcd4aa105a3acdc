package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// The prices of an order, in cents.
const (
	standardPrice = 500
	expressFee    = 400
)

// A request holds a connection and its order's lock while it calls Stripe.
const (
	maxStripeRequests = 5 // half of the app's pool, so that a slow Stripe does not stop the other routes
	requestTimeout    = 20 * time.Second
)

type api struct {
	shop        shop
	pool        *pgxpool.Pool
	stripeSlots chan struct{} // a semaphore of maxStripeRequests
}

// newAPI returns the shop's routes. Add your authentication, and check that an order belongs to its user.
func newAPI(s shop, pool *pgxpool.Pool, hooks http.Handler) http.Handler {
	a := api{shop: s, pool: pool, stripeSlots: make(chan struct{}, maxStripeRequests)}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /orders", a.place)
	mux.HandleFunc("GET /orders/{id}", a.show)
	mux.Handle("GET /orders/{id}/return", a.route(onlyLoad))
	mux.Handle("POST /orders/{id}/pay", a.route(s.pay))
	mux.Handle("POST /orders/{id}/express", a.route(a.express))
	mux.Handle("POST /orders/{id}/cancel", a.route(a.cancel))
	mux.Handle("POST /stripe", hooks)
	return mux
}

func (a api) place(w http.ResponseWriter, r *http.Request) {
	o := order{id: rand.Text(), cents: standardPrice, status: orderOpen}
	_, err := a.pool.Exec(r.Context(), `insert into orders (id, cents, status) values ($1, $2, $3)`, o.id, o.cents, o.status)
	respond(w, o, err)
}

// show reads only the database, because browsers poll it, and Stripe limits the rate of requests.
func (a api) show(w http.ResponseWriter, r *http.Request) {
	o := order{id: r.PathValue("id")}
	err := a.pool.QueryRow(r.Context(), `select cents, status from orders where id = $1`, o.id).Scan(&o.cents, &o.status)
	respond(w, o, err)
}

// An action works on an order that shop.load has locked and brought up to date.
type action func(context.Context, pgx.Tx, *order) error

// onlyLoad lets a returning customer see the payment before its webhook has arrived.
func onlyLoad(context.Context, pgx.Tx, *order) error { return nil }

func (a api) express(ctx context.Context, tx pgx.Tx, o *order) error {
	return a.shop.change(ctx, tx, o, func() error {
		if !o.express { // a double click must not add the fee twice
			o.express = true
			o.cents += expressFee
		}
		return nil
	})
}

func (a api) cancel(ctx context.Context, tx pgx.Tx, o *order) error {
	return a.shop.change(ctx, tx, o, func() error {
		o.status = orderCanceled // if you reserve stock, give it back here, which happens once for each order
		return nil
	})
}

// route serves an action. It responds only after the commit, or the customer could pay on a page that no order has.
func (a api) route(act action) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		o, err := a.apply(r.Context(), r.PathValue("id"), act)
		respond(w, o, err)
	}
}

// apply loads an order, runs act and commits.
func (a api) apply(ctx context.Context, id string, act action) (order, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	select {
	case a.stripeSlots <- struct{}{}:
		defer func() { <-a.stripeSlots }()
	case <-ctx.Done():
		return order{}, fmt.Errorf("wait for other requests to Stripe: %w", ctx.Err())
	}
	var o order
	err := pgx.BeginFunc(ctx, a.pool, func(tx pgx.Tx) (err error) {
		o, err = a.shop.load(ctx, tx, byID, id)
		if err != nil {
			return err
		}
		return act(ctx, tx, &o)
	})
	return o, err
}

// orderView is an order as its customer sees it.
type orderView struct {
	ID     string      `json:"id"`
	Cents  int64       `json:"cents"`
	Status orderStatus `json:"status"`
	Page   string      `json:"page,omitempty"` // where the customer can pay now
}

func respond(w http.ResponseWriter, o order, err error) {
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		http.Error(w, "not found", http.StatusNotFound)
	case err != nil:
		log.Print(err)
		http.Error(w, "try again", http.StatusServiceUnavailable)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(orderView{ID: o.id, Cents: o.cents, Status: o.status, Page: o.session.page})
	}
}
