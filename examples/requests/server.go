package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/examples/internal/child"
	"github.com/ackafter/ackafter/idempotency"
)

type server struct {
	pool   *pgxpool.Pool
	schema string
	keys   *idempotency.Keys
	pay    http.Handler

	crashAt string
	passed  atomic.Int32 // how many payments have reached crashAt
	mu      sync.Mutex   // for answerLater
}

// accountOf is a placeholder for authentication.
func accountOf(r *http.Request) string { return r.Header.Get("Account") }

func (s *server) serve(wrong string) (err error) {
	s.keys, err = idempotency.New(s.pool, idempotency.Config{Schema: s.schema, Tenant: accountOf})
	if err != nil {
		return err
	}
	s.pay = s.keys.Handle("pay", func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		answer, err := s.book(tx, r)
		respond(w, answer, err)
	})

	mux := http.NewServeMux()
	mux.Handle("POST /payments", s.variants()[wrong]) // an application registers s.pay directly
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	child.Ready("http://" + listener.Addr().String())
	return (&http.Server{Handler: mux, ReadTimeout: 30 * time.Second}).Serve(listener)
}

var (
	errNoAmount  = errors.New("the body must be JSON with a positive amount")
	errNoAccount = errors.New("the account does not exist")
)

// book is not idempotent: every committed call is a payment.
func (s *server) book(tx pgx.Tx, r *http.Request) (answer string, err error) {
	var payment struct{ Order, Amount int }
	if err := json.NewDecoder(r.Body).Decode(&payment); err != nil || payment.Amount <= 0 {
		return "", errNoAmount
	}
	var id int
	err = tx.QueryRow(r.Context(), `with debit as (update accounts set balance = balance - $3 where name = $2 returning name)
		insert into payments (order_id, account, amount) select $1, name, $3 from debit returning id`,
		payment.Order, accountOf(r), payment.Amount).Scan(&id)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", errNoAccount
	}
	s.crashPoint(inHandler)
	return fmt.Sprintf("payment %d: %s paid %d", id, accountOf(r), payment.Amount), err
}

func respond(w http.ResponseWriter, answer string, err error) {
	if errors.Is(err, errNoAmount) || errors.Is(err, errNoAccount) {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if err != nil {
		http.Error(w, "the payment has failed", http.StatusInternalServerError) // this status rolls back
		return
	}
	w.Header().Set("Content-Type", "text/plain")
	w.WriteHeader(http.StatusCreated)
	fmt.Fprint(w, answer)
}

// The points at which a crash is most harmful.
const (
	inHandler   = "in the handler"
	afterCommit = "after the commit"
)

// crashPoint sends this process SIGKILL when its third payment comes to s.crashAt.
func (s *server) crashPoint(point string) {
	if point != s.crashAt || s.passed.Add(1) < 3 {
		return
	}
	if self, err := os.FindProcess(os.Getpid()); err == nil && self.Kill() == nil {
		select {}
	}
}
