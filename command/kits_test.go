package command_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/idempotency/idempotencytest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestRequestThatSendsCommandsUnderFaults(t *testing.T) {
	t.Parallel()
	q := &command.Queue{Name: "orders"}
	charge, expire := q.Command("charge", payment.key), q.Command("expire", payment.key)
	pay := func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		ctx, p := r.Context(), payment{Order: "o-1", Card: "valid", Cents: 250}
		reserved, err := tx.Exec(ctx, `update orders set status = 'charging' where id = $1 and status = 'open'`, p.Order)
		if err == nil && reserved.RowsAffected() == 1 {
			err = errors.Join(charge.Send(ctx, tx, p), charge.Part("tip").Send(ctx, tx, p), expire.At(time.Now().Add(time.Hour)).Send(ctx, tx, p))
		}
		if err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}
	idempotencytest.Run(t, idempotencytest.Case{
		DatabaseURL: pgtest.URL(t),
		Timeout:     2 * time.Minute,
		Setup:       shopTables + `insert into orders values ('o-1', 'open')`,
		Handler:     func(e idempotencytest.Env) http.Handler { return e.Keys.Handle("pay", pay) },
		Request:     func() *http.Request { return httptest.NewRequest(http.MethodPost, "/pay", nil) },
		Strict:      true,
	})
}
