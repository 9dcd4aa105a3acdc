package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/pgtest"
)

func TestInvalidDebitsAreRejected(t *testing.T) {
	t.Parallel()
	pool, err := connect(t.Context(), pgtest.URL(t), pgtest.New(t).Schema)
	require.NoError(t, err)
	defer pool.Close()
	db := pgtest.DB{Pool: pool}
	db.MustExec(t, fmt.Sprintf(tables, 0))
	debit := func(account, body string) (status int) {
		r := httptest.NewRequest(http.MethodPost, "/payments", strings.NewReader(body))
		r.Header.Set("Account", account)
		w := httptest.NewRecorder()
		require.NoError(t, pgx.BeginFunc(t.Context(), pool, func(tx pgx.Tx) error {
			answer, err := new(server).book(tx, r)
			respond(w, answer, err)
			return nil
		}))
		return w.Code
	}

	require.Equal(t, http.StatusBadRequest, debit("carol", `{"amount": 10}`))
	require.Equal(t, http.StatusBadRequest, debit("alice", `{"amount": -10}`))
	require.Equal(t, http.StatusCreated, debit("alice", `{"amount": 10}`))
	require.Equal(t, 1, db.Int(t, "select count(*) from payments"))
}
