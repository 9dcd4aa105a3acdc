package saga

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

// keylessShop follows the rules of docs/steps.md#sagas that examples/saga does not need: its provider has no idempotency
// keys, and an SQL statement can reject an order after its charge.
type keylessShop struct {
	steps  *steps.Store
	client *http.Client
}

type purchase struct{ Order, Item string }

func (s keylessShop) handle(ctx context.Context, tx pgx.Tx, p purchase) error {
	var status string
	err := tx.QueryRow(ctx, `update orders set status = status where id = $1 returning status`, p.Order).Scan(&status)
	if err != nil || status != "open" {
		return err
	}
	scope := s.steps.FromContext(ctx)
	status = "paid"
	err = pgx.BeginFunc(ctx, tx, func(savepoint pgx.Tx) error { return s.fulfill(ctx, savepoint, scope, p) })
	if errors.Is(err, steps.ErrRefused) || errors.Is(err, steps.ErrUndone) || errors.Is(err, pgx.ErrNoRows) {
		status = "canceled"
		err = steps.Undo(ctx, scope, "charge", func(ctx context.Context, _, chargeID string) error {
			_, err := s.post(ctx, "/refunds?charge="+chargeID)
			return err
		}, steps.WithoutKeys())
	}
	if err != nil {
		return err
	}
	if err := inbox.ExecOne(ctx, tx, `update orders set status = $2 where id = $1`, p.Order, status); err != nil {
		return err
	}
	return outbox.Write(ctx, tx, outbox.Event{Topic: "orders", Key: p.Order, Type: status})
}

func (s keylessShop) fulfill(ctx context.Context, tx pgx.Tx, scope steps.Scope, p purchase) error {
	chargeID, err := steps.Do(ctx, scope, "charge", func(ctx context.Context, key string) (string, error) {
		return s.post(ctx, "/charges?order="+p.Order+"&reference="+key)
	}, steps.WithoutKeys(), steps.Input(p))
	if err != nil {
		return err
	}
	if err := inbox.ExecOne(ctx, tx, `insert into payments values ($1, $2)`, p.Order, chargeID); err != nil {
		return err
	}
	return inbox.ExecOne(ctx, tx, `update stock set units = units - 1 where item = $1 and units > 0`, p.Item)
}

func (s keylessShop) post(ctx context.Context, path string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://127.0.0.1"+path, nil)
	if err != nil {
		return "", steps.NotSent(err)
	}
	response, err := s.client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	failure := errors.New(response.Status)
	switch response.StatusCode {
	case http.StatusOK:
		id, err := io.ReadAll(response.Body)
		return string(id), err
	case http.StatusPaymentRequired:
		return "", steps.Refuse(failure)
	case http.StatusTooManyRequests:
		return "", steps.NotSent(consumer.Postpone(time.Second, time.Hour, failure))
	}
	return "", failure
}

func TestSagaWithStatementsAndWithoutKeysUnderFaults(t *testing.T) {
	t.Parallel()
	consumertest.Run(t, consumertest.Case{
		DatabaseURL: pgtest.URL(t),
		Timeout:     2 * time.Minute, // for a busy machine
		Setup: `
			create table orders (id text primary key, status text not null);
			create table payments (order_id text not null, charge_id text not null);
			create table stock (item text primary key, units int not null);
			insert into orders values ('1', 'open'), ('2', 'open');
			insert into stock values ('available', 5), ('sold out', 0)`,
		Worker: func(e consumertest.Env) consumer.Config[pgx.Tx] {
			store, err := steps.New(e.Pool, steps.Config{})
			require.NoError(t, err)
			return consumer.Config[pgx.Tx]{Handler: consumer.JSON(keylessShop{store, e.HTTP}.handle)}
		},
		HTTP:     http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "id-", r.FormValue("order")) }),
		Messages: consumertest.JSON(purchase{"1", "available"}, purchase{"2", "sold out"}),
		Events: func(t *testing.T, events []outbox.Event) {
			require.Len(t, events, 2)
			require.Equal(t, "paid", events[0].Type)
			require.Equal(t, "canceled", events[1].Type)
		},
		Strict: true,
	})
}
