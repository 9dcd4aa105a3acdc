package recipes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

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

const ordersTable = `create table orders (id text primary key, customer text, cents bigint, status text, charge_id text);
	create table declines (order_id text, reason text);`

var (
	orders = &command.Queue{Name: "orders"}
	charge = orders.Command("charge", func(p payment) string { return p.Order })
)

func reserve(ctx context.Context, tx pgx.Tx, customer, order, card string) error {
	p := payment{Order: order, Card: card}
	const update = `update orders set status = 'charging' where id = $1 and customer = $2 and status = 'open' returning cents`
	if err := tx.QueryRow(ctx, update, order, customer).Scan(&p.Cents); err != nil {
		return err
	}
	return charge.Send(ctx, tx, p)
}

type checkout struct{ Customer, Order, Card string }

func onCheckout(ctx context.Context, tx pgx.Tx, c checkout) error {
	err := reserve(ctx, tx, c.Customer, c.Order, c.Card)
	if errors.Is(err, pgx.ErrNoRows) { // as after a double click
		return inbox.ExecOne(ctx, tx, `insert into declines values ($1, 'the order is not open')`, c.Order)
	}
	return err
}

type repayment struct{ Order, Charge string }

var refund = orders.Command("refund", func(r repayment) string { return r.Order })

func requestRefund(ctx context.Context, tx pgx.Tx, order string) error {
	r := repayment{Order: order}
	const update = `update orders set status = 'refunding' where id = $1 and status = 'paid' returning charge_id`
	if err := tx.QueryRow(ctx, update, order).Scan(&r.Charge); err != nil {
		return err
	}
	return refund.Send(ctx, tx, r)
}

func TestTwoMessagesChargeOnceAndARejectedRefundCanBeRepeated(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.exec(ordersTable + `insert into orders values ('o-1', 'ann', 250, 'open')`)
	var mu sync.Mutex
	var calls []string
	call := func(what string) int {
		mu.Lock()
		defer mu.Unlock()
		calls = append(calls, what)
		return len(calls)
	}
	source := memory.New()
	for _, id := range []string{"click-1", "click-2"} {
		source.Publish(&consumer.Message{ID: id, Body: []byte(`{"customer": "ann", "order": "o-1", "card": "valid"}`)})
	}
	f.start(1, func(app *ackafter.App) {
		app.Consume(ackafter.Consumer{Name: "checkouts", Source: source, Handler: consumer.JSON(onCheckout), Workers: 4, Unordered: true})
		app.Handle(orders,
			charge.Call(command.Call[payment, int]{
				Do: func(_ context.Context, _ string, p payment) (int, error) {
					return call(fmt.Sprint("charge ", p.Cents)), nil
				},
				Book: func(ctx context.Context, tx pgx.Tx, _ payment, _ int) error {
					return inbox.ExecOne(ctx, tx, `update orders set status = 'paid', charge_id = 'ch-1'`)
				},
			}),
			refund.Call(command.Call[repayment, string]{
				Do: func(_ context.Context, _ string, r repayment) (string, error) {
					if call("refund "+r.Charge) == 2 {
						return "", steps.Refuse(errors.New("the balance is too low"))
					}
					return "re-1", nil
				},
				Book: func(ctx context.Context, tx pgx.Tx, _ repayment, _ string) error {
					return inbox.ExecOne(ctx, tx, `update orders set status = 'refunded'`)
				},
				Refused: func(ctx context.Context, tx pgx.Tx, _ repayment, _ error) error {
					return inbox.ExecOne(ctx, tx, `update orders set status = 'paid'`)
				},
			}))
	})
	require.NoError(t, source.Drained(t.Context()))
	status := func() []string { return f.strings(`select status from orders`) }
	for range 2 {
		poll.Equal(t, "the order", []string{"paid"}, status)
		f.inTx(func(ctx context.Context, tx pgx.Tx) error {
			require.NoError(t, requestRefund(ctx, tx, "o-1"))
			require.ErrorIs(t, requestRefund(ctx, tx, "o-1"), pgx.ErrNoRows)
			return nil
		})
	}
	poll.Equal(t, "the order", []string{"refunded"}, status)
	require.Equal(t, []string{"o-1"}, f.strings(`select order_id from declines`))
	mu.Lock()
	defer mu.Unlock()
	require.Equal(t, []string{"charge 250", "refund ch-1", "refund ch-1"}, calls)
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
		err := reserve(ctx, tx, "ann", "1", "expired")
		for order := 2; order <= n; order++ {
			err = errors.Join(err, reserve(ctx, tx, "ann", fmt.Sprint(order), "valid"))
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
