package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/idempotency"
)

// This file has the requests with which an order begins. They call their route directly, because a network would add
// nothing to the database's work.

// postOrder sends one order. The warm-up must have opened the queue.
func (w *work) postOrder(ctx context.Context) error {
	body, err := json.Marshal(orders(w.Case, 1)[0])
	if err != nil {
		return err
	}
	request := httptest.NewRequestWithContext(ctx, http.MethodPost, "/orders", bytes.NewReader(body))
	request.Header.Set("Idempotency-Key", rand.Text())
	response := httptest.NewRecorder()
	w.gate.open(1)
	w.commands.route.ServeHTTP(response, request)
	if response.Code != http.StatusOK {
		return fmt.Errorf("the order has failed with status %d: %s", response.Code, response.Body)
	}
	return nil
}

// placeOrder updates the order's account without changing its balance, and sends its command.
func (w *work) placeOrder(ctx context.Context, tx pgx.Tx, queue commandQueue, body []byte) error {
	o, err := decode(body)
	if err != nil {
		return err
	}
	if _, err := tx.Exec(ctx, w.sql.update, o.Account, 0); err != nil {
		return err
	}
	return queue.write(ctx, tx, []order{o})
}

// respondAfter responds with the request's body if place accepts it.
func respondAfter(response http.ResponseWriter, r *http.Request, place func(body []byte) error) {
	body, err := io.ReadAll(r.Body)
	if err == nil {
		err = place(body)
	}
	if err != nil {
		http.Error(response, err.Error(), http.StatusInternalServerError)
		return
	}
	_, _ = response.Write(body) // a recorder never fails
}

func (w *work) appRoute(app *ackafter.App, queue commandQueue) (http.Handler, error) {
	keys, err := app.Keys(idempotency.Config{Tenant: func(*http.Request) string { return "customer" }})
	if err != nil {
		return nil, err
	}
	return keys.Handle("order", func(tx pgx.Tx, response http.ResponseWriter, r *http.Request) {
		respondAfter(response, r, func(body []byte) error { return w.placeOrder(r.Context(), tx, queue, body) })
	}), nil
}

// handRoute stores idempotency keys by hand, because River has none. No key is repeated, so it omits the replay.
func (w *work) handRoute(ctx context.Context, queue commandQueue) (http.Handler, error) {
	table := pgx.Identifier{w.Schema, "hand_keys"}.Sanitize()
	_, err := w.pool.Exec(ctx, `create table `+table+` (key text primary key, hash bytea not null, response bytea,
	created_at timestamptz not null default now()); create index on `+table+` (created_at)`)
	return http.HandlerFunc(func(response http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		key := r.Header.Get("Idempotency-Key")
		respondAfter(response, r, func(body []byte) error {
			return pgx.BeginFunc(ctx, w.pool, func(tx pgx.Tx) error {
				hash := sha256.Sum256(body)
				if _, err := tx.Exec(ctx, `insert into `+table+` (key, hash) values ($1, $2) on conflict do nothing`, key, hash[:]); err != nil {
					return err
				}
				if err := w.placeOrder(ctx, tx, queue, body); err != nil {
					return err
				}
				_, err := tx.Exec(ctx, `update `+table+` set response = $2 where key = $1`, key, body)
				return err
			})
		})
	}), err
}
