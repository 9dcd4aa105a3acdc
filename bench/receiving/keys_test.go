package receiving

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/bench/internal/latency"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/turns"
)

const tenant, operation = "alice", "pay"

// work makes the changes of a request, and returns its response.
type work func(context.Context, pgx.Tx) ([]byte, error)

// BenchmarkCompareKeys runs a handler without keys, with hand-written keys, and with package idempotency.
// A handler of one insert shows the largest differences. A transfer also changes two balances.
func BenchmarkCompareKeys(b *testing.B) {
	db := pgtest.New(b)
	db.MustExec(b, `create table %s.payments (id serial primary key);
create table %s.accounts (id int primary key, balance bigint);
insert into %s.accounts select generate_series(0, 9999), 0;
create table %s.hand_keys (tenant text, operation text, key text, hash bytea, status int, response bytea,
	created_at timestamptz default now(), primary key (tenant, operation, key))`)
	pay := db.SQL(`insert into %s.payments default values returning id`)
	move := db.SQL(`update %s.accounts set balance = balance + $2 where id = $1`)

	insert := func(ctx context.Context, tx pgx.Tx) ([]byte, error) {
		var id int
		err := tx.QueryRow(ctx, pay).Scan(&id)
		return fmt.Append(nil, "payment ", id), err
	}
	var account atomic.Int64
	transfer := func(ctx context.Context, tx pgx.Tx) ([]byte, error) {
		for _, amount := range []int{-10, 10} {
			if _, err := tx.Exec(ctx, move, account.Add(1)%10000, amount); err != nil {
				return nil, err
			}
		}
		return insert(ctx, tx)
	}
	b.Run("insert", func(b *testing.B) { compareKeys(b, db, "insert", insert) })
	b.Run("transfer", func(b *testing.B) { compareKeys(b, db, "transfer", transfer) })
}

func compareKeys(b *testing.B, db *pgtest.DB, name string, do work) {
	pool := latency.Pool(b, db.Pool)
	keys, err := idempotency.New(pool, idempotency.Config{Schema: db.Schema, Tenant: func(*http.Request) string { return tenant }})
	must(b, err)
	keyed := keys.Handle(operation, func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		handler(func(r *http.Request, _ []byte) ([]byte, error) { return do(r.Context(), tx) }).ServeHTTP(w, r)
	})
	fresh := load{clients: 8, requests: 240, body: `{"to":7,"amount":10}`, header: func(id string) http.Header {
		return http.Header{"Idempotency-Key": {id}}
	}}
	repeated := fresh
	repeated.repeats = true
	payments := func() int { return db.Int(b, "select count(*) from %s.payments") }
	turns.Compare(b, rounds,
		fresh.contender(b, name+"-hand-key", withHandKeys(db, pool, do), payments),
		fresh.contender(b, name, withoutKeys(pool, do), payments),
		fresh.contender(b, name+"-key", keyed, payments),
		repeated.contender(b, name+"-replay", keyed, payments))
}

func withoutKeys(pool *pgxpool.Pool, do work) handler {
	return func(r *http.Request, _ []byte) (response []byte, err error) {
		err = pgx.BeginFunc(r.Context(), pool, func(tx pgx.Tx) error {
			response, err = do(r.Context(), tx)
			return err
		})
		return response, err
	}
}

// withHandKeys claims the key before the work, and stores the response after it, each in a round trip of its own.
func withHandKeys(db *pgtest.DB, pool *pgxpool.Pool, do work) handler {
	claim := db.SQL(`insert into %s.hand_keys (tenant, operation, key, hash) values ($1, $2, $3, $4) on conflict do nothing`)
	lookUp := db.SQL(`select response from %s.hand_keys where tenant = $1 and operation = $2 and key = $3 and hash = $4`)
	store := db.SQL(`update %s.hand_keys set status = 200, response = $4 where tenant = $1 and operation = $2 and key = $3`)
	return func(r *http.Request, body []byte) (response []byte, err error) {
		ctx := r.Context()
		key := r.Header.Get("Idempotency-Key")
		hash := sha256.Sum256(body)
		err = pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			claimed, err := tx.Exec(ctx, claim, tenant, operation, key, hash[:])
			if err != nil {
				return err
			}
			if claimed.RowsAffected() == 0 {
				return tx.QueryRow(ctx, lookUp, tenant, operation, key, hash[:]).Scan(&response)
			}
			response, err = do(ctx, tx)
			if err != nil {
				return err
			}
			_, err = tx.Exec(ctx, store, tenant, operation, key, response)
			return err
		})
		return response, err
	}
}
