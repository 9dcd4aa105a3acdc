package recipes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/operation"
	"github.com/ackafter/ackafter/steps"
)

// This file has the variations of docs/payments.md, and the part of its first program that they need.

const ordersTable = `create table orders (id text primary key, customer text, cents bigint, status text, charge_id text);`

var (
	orders = &command.Queue{Name: "orders"}
	charge = orders.Command("charge", func(p payment) string { return p.Order })
)

// reserve is that of the page's program, whose payment also has a customer.
func reserve(ctx context.Context, tx pgx.Tx, p *payment) (call bool, err error) {
	err = tx.QueryRow(ctx, `update orders set status = 'charging' where id = $1 and status = 'open' returning cents`, p.Order).Scan(&p.Cents)
	if errors.Is(err, pgx.ErrNoRows) {
		return false, nil
	}
	return true, err
}

// setStatus returns a Book or a Refused.
func setStatus[In, Out any](status string) func(context.Context, pgx.Tx, In, Out) error {
	return func(ctx context.Context, tx pgx.Tx, _ In, _ Out) error {
		return inbox.ExecOne(ctx, tx, `update orders set status = $1, charge_id = 'ch-1'`, status)
	}
}

func chargeCall(provider *callLog) command.Call[payment, string] {
	return command.Call[payment, string]{
		Step:    "charge",
		Prepare: reserve,
		Options: []steps.Option{steps.KeyLifetime(24 * time.Hour)},
		Do: func(_ context.Context, _ string, p payment) (string, error) {
			provider.add("charge ", p.Card, " ", p.Cents)
			if p.Card == "expired" {
				return "", steps.Refuse(errors.New("declined"))
			}
			return "ch-1", nil
		},
		Book:    setStatus[payment, string]("paid"),
		Refused: setStatus[payment, error]("open"),
	}
}

func TestMessagesOfAnotherServiceChargeOnce(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.exec(ordersTable + `insert into orders values ('o-1', 'ann', 250, 'open')`)
	provider := new(callLog)
	source := memory.New()
	for i, card := range []string{"expired", "valid", "valid"} {
		source.Publish(&consumer.Message{ID: fmt.Sprint(i), Key: []byte("o-1"), Body: fmt.Appendf(nil, `{"order": "o-1", "card": %q}`, card)})
	}
	f.start(1, func(app *ackafter.App) {
		app.Consume(ackafter.Consumer{Name: "checkouts", Source: source, Handler: chargeCall(provider).Handler(app.Steps()), Workers: 4})
	})
	require.NoError(t, source.Drained(t.Context()))
	require.Equal(t, []string{"charge expired 250", "charge valid 250"}, provider.all())
	require.Equal(t, []string{"paid"}, f.strings(`select status from orders`))
}

type repayment struct{ Order, Charge string }

var refund = orders.Command("repay", func(r repayment) string { return r.Order })

func reserveRefund(ctx context.Context, tx pgx.Tx, r *repayment) (call bool, err error) {
	const update = `update orders set status = 'refunding' where id = $1 and status = 'paid' returning charge_id`
	err = tx.QueryRow(ctx, update, r.Order).Scan(&r.Charge)
	if errors.Is(err, pgx.ErrNoRows) {
		return false, nil
	}
	return true, err
}

func TestRefundWaitsForItsChargeAndCanFollowARejection(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.exec(ordersTable + `insert into orders values ('o-1', 'ann', 250, 'open')`)
	f.inTx(func(ctx context.Context, tx pgx.Tx) error {
		err := charge.Send(ctx, tx, payment{Order: "o-1", Card: "valid"})
		for range 3 {
			err = errors.Join(err, refund.Send(ctx, tx, repayment{Order: "o-1"}))
		}
		return err
	})
	provider := new(callLog)
	f.start(1, func(app *ackafter.App) {
		app.Handle(orders, charge.Call(chargeCall(provider)), refund.Call(command.Call[repayment, string]{
			Prepare: reserveRefund,
			Options: []steps.Option{steps.KeyLifetime(24 * time.Hour)},
			Do: func(_ context.Context, _ string, r repayment) (string, error) {
				provider.add("refund ", r.Charge)
				if len(provider.all()) == 2 {
					return "", steps.Refuse(errors.New("the balance is too low"))
				}
				return "re-1", nil
			},
			Book:    setStatus[repayment, string]("refunded"),
			Refused: setStatus[repayment, error]("paid"),
		}))
	})
	f.drain()
	require.Equal(t, []string{"charge valid 250", "refund ch-1", "refund ch-1"}, provider.all())
	require.Equal(t, []string{"refunded"}, f.strings(`select status from orders`))
}

// echoProvider takes the response of a mock, which repeats the request, as the ID of the charge.
type echoProvider struct {
	url    string
	client *http.Client
}

func (c echoProvider) Charge(ctx context.Context, key string, p payment) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, strings.NewReader(fmt.Sprint(p)))
	if err != nil {
		return "", err
	}
	request.Header.Set("Idempotency-Key", key)
	response, err := c.client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	switch {
	case response.StatusCode != http.StatusOK:
		return "", errors.New(response.Status)
	case strings.Contains(string(body), "expired"):
		return "", steps.Refuse(errors.New("declined"))
	}
	return string(body), err
}

func chargeAllWith(store *steps.Store, provider echoProvider) consumer.BatchHandlerFunc[pgx.Tx] {
	chargeAll := func(ctx context.Context, tx pgx.Tx, ms []*consumer.Message) error {
		orderIDs, chargeIDs := make([]string, len(ms)), make([]string, len(ms))
		var calls errgroup.Group
		for i, m := range ms {
			calls.Go(func() error {
				if m.Type != "charge" {
					return consumer.Permanent(fmt.Errorf("no handler for %q", m.Type))
				}
				p, err := consumer.DecodeJSON[payment](m)
				if err != nil {
					return err
				}
				ctx := operation.WithMessage(ctx, m) // gives each message its own step
				call := func(ctx context.Context, key string) (string, error) { return provider.Charge(ctx, key, p) }
				orderIDs[i] = p.Order
				chargeIDs[i], err = steps.Do(ctx, store.FromContext(ctx), "charge", call, steps.Input(p))
				if errors.Is(err, steps.ErrRefused) { // leaves the ID empty
					return nil
				}
				return err
			})
		}
		if err := calls.Wait(); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, `update orders set status = case c.id when '' then 'open' else 'paid' end, charge_id = nullif(c.id, '')
		from unnest($1::text[], $2::text[]) c (order_id, id) where orders.id = c.order_id`, orderIDs, chargeIDs)
		return err
	}
	return chargeAll
}

func TestFailedCallOfABatchRepeatsNoOther(t *testing.T) {
	t.Parallel()
	const n = 8
	f := newFixture(t)
	f.exec(ordersTable + fmt.Sprintf(`insert into orders select generate_series(1, %d), 'ann', 250, 'open'`, n))
	f.inTx(func(ctx context.Context, tx pgx.Tx) error {
		err := charge.Send(ctx, tx, payment{"1", "expired", 250})
		for order := 2; order <= n; order++ {
			err = errors.Join(err, charge.Send(ctx, tx, payment{fmt.Sprint(order), "valid", 250}))
		}
		return err
	})
	var calls, lost atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		body, _ := io.ReadAll(r.Body)
		if string(body) == "{5 valid 250}" && lost.Add(1) == 1 {
			w.WriteHeader(http.StatusGatewayTimeout)
		}
		_, _ = w.Write(body)
	}))
	defer server.Close()
	f.start(1, func(app *ackafter.App) {
		chargeAll := chargeAllWith(app.Steps(), echoProvider{server.URL, server.Client()})
		app.Consume(ackafter.Consumer{Name: "orders", Source: app.Local("orders"), MaxBatch: 100, Configure: func(c *consumer.Config[pgx.Tx]) {
			c.Batch = consumer.BatchHandlerFunc[pgx.Tx](chargeAll)
		}})
	})
	poll.Equal(t, "the paid orders", n-1, func() int { return f.db.Int(t, `select count(distinct charge_id) from orders where status = 'paid'`) })
	f.drain()
	require.Equal(t, []string{"1"}, f.strings(`select id from orders where status = 'open'`))
	require.EqualValues(t, n+1, calls.Load())
}

func TestCallsInABatchUnderFaults(t *testing.T) {
	testmain.SkipUnlessFull(t)
	t.Parallel()
	consumertest.Run(t, consumertest.Case{
		DatabaseURL: pgtest.URL(t),
		Setup:       ordersTable + `insert into orders select generate_series(1, 2), 'ann', 250, 'charging'`,
		Worker: func(e consumertest.Env) consumer.Config[pgx.Tx] {
			store, err := steps.New(e.Pool, steps.Config{})
			require.NoError(t, err)
			return consumer.Config[pgx.Tx]{Batch: chargeAllWith(store, echoProvider{"http://127.0.0.1/charges", e.HTTP}), MaxBatch: 100}
		},
		HTTP:     http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) }),
		Messages: []*consumer.Message{charge.Message(payment{"1", "valid", 250}), charge.Message(payment{"2", "expired", 250})},
		Strict:   true,
		Except:   []string{"double_click"},
		Ignore:   []string{"uncertain_decline"},
	})
}
