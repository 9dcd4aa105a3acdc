package idempotencytest_test

import (
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/idempotency/idempotencytest"
)

func pay(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
	if _, err := tx.Exec(r.Context(), `insert into payments default values`); err != nil {
		http.Error(w, "not paid", http.StatusInternalServerError)
	}
}

var payCase = idempotencytest.Case{
	Setup:   `create table payments (id serial primary key, at timestamptz default now())`,
	Handler: func(e idempotencytest.Env) http.Handler { return e.Keys.Handle("pay", pay) },
	Request: func() *http.Request {
		return httptest.NewRequest("POST", "/payments", strings.NewReader(`{"cents":10}`))
	},
}
