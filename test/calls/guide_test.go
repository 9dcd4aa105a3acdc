package calls

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

const ordersTable = `create table orders (id text primary key, cents bigint not null default 250, status text not null,
	canceled bool not null default false, charge_id text);`

type payment struct {
	Order, Card string
	Cents       int64
}

var errDeclined = errors.New("declined")

// charger is the client of a payment provider.
type charger interface {
	Charge(ctx context.Context, key string, p payment) (string, error)
}

func refundCommand(order string) outbox.Event {
	return outbox.Event{Destination: "refunds", Topic: "refunds", Key: order, Body: []byte(order)}
}

// chargeHandler returns a hand-written handler for a reserved order, which releases its connection as docs/steps.md describes.
func chargeHandler(store *steps.Store, provider charger) consumer.Handler[pgx.Tx] {
	charge := func(ctx context.Context, tx pgx.Tx, p payment) error {
		chargeID, err := steps.Do(ctx, store.FromContext(ctx), "charge", func(ctx context.Context, key string) (string, error) {
			chargeID, err := provider.Charge(ctx, key, p) // sends key as the Idempotency-Key
			if errors.Is(err, errDeclined) {
				return "", steps.Refuse(err)
			}
			return chargeID, err
		}, steps.Input(p))
		switch {
		case errors.Is(err, steps.ErrRefused):
			return inbox.ExecOne(ctx, tx, `update orders set status = case when canceled then 'canceled' else 'open' end where id = $1`, p.Order)
		case err != nil:
			return err
		}
		var canceled bool
		row := tx.QueryRow(ctx, `update orders set status = 'paid', charge_id = $2 where id = $1 returning canceled`, p.Order, chargeID)
		if err := row.Scan(&canceled); err != nil || !canceled {
			return err
		}
		return outbox.Write(ctx, tx, refundCommand(p.Order))
	}
	return consumer.JSON(charge)
}

// A request reserves an order before it writes the command. A cancellation sends the refund only if the order is paid.
const (
	reserveSQL = `update orders set status = 'charging' where id = $1 and status = 'open' returning cents`
	cancelSQL  = `update orders set canceled = true, status = case status when 'open' then 'canceled' else status end
		where id = $1 and not canceled returning status`
)

// cards declines the card "empty", and counts the charges of each order. It calls during for each.
type cards struct {
	during  func(order string)
	mu      sync.Mutex
	charges map[string]int
}

func (c *cards) Charge(_ context.Context, _ string, p payment) (string, error) {
	c.during(p.Order)
	if p.Card == "empty" {
		return "", errDeclined
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.charges[p.Order]++
	return "charge-" + p.Order, nil
}

// Each order gets two concurrent clicks, and two cancellations that race with its booking.
func TestGuideRefundsEachCanceledChargeOnce(t *testing.T) {
	t.Parallel()
	const orders = 60
	db := pgtest.New(t)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	app, err := ackafter.Open(ctx, ackafter.Config{
		DatabaseURL: pgtest.URL(t), Schema: db.Schema, Keep: 30 * 24 * time.Hour, SkipSignalHandling: true, Logger: slog.New(slog.DiscardHandler),
		ConfigurePool: func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["search_path"] = db.Schema },
	})
	require.NoError(t, err)
	defer app.Close()
	_, err = app.Pool().Exec(ctx, ordersTable+fmt.Sprintf("insert into orders (id, status) select generate_series(1, %d), 'open'", orders))
	require.NoError(t, err)

	// request runs sql for an order. If that returns a value, it writes the events that follow.
	var requests sync.WaitGroup
	request := func(sql, order string, follow func(value any) []outbox.Event) {
		requests.Go(func() {
			assert.NoError(t, pgx.BeginFunc(ctx, app.Pool(), func(tx pgx.Tx) error {
				rows, _ := tx.Query(ctx, sql, order)
				values, err := pgx.CollectRows(rows, pgx.RowTo[any])
				if err != nil || len(values) == 0 {
					return err
				}
				return outbox.Writer{Schema: db.Schema}.Write(ctx, tx, follow(values[0])...)
			}))
		})
	}
	provider := &cards{charges: map[string]int{}, during: func(order string) {
		for range 2 {
			request(cancelSQL, order, func(status any) []outbox.Event {
				if status != "paid" {
					return nil
				}
				return []outbox.Event{refundCommand(order)}
			})
		}
	}}
	handler := chargeHandler(app.Steps(), provider)
	app.Consume(ackafter.Consumer{Name: "billing", Source: app.Local("billing"), Handler: handler, ConcurrentCalls: 1000})
	for i := range 2 * orders {
		order := fmt.Sprint(i/2 + 1)
		card := []string{"valid", "valid", "empty"}[i/2%3]
		request(reserveSQL, order, func(cents any) []outbox.Event {
			body := fmt.Appendf(nil, `{"order": %q, "card": %q, "cents": %d}`, order, card, cents)
			return []outbox.Event{{Destination: "billing", Topic: "orders", Key: order, Body: body}}
		})
	}
	requests.Wait()
	ended := make(chan error, 1)
	go func() { ended <- app.Run(ctx) }()
	poll.Equal(t, "the handled commands", orders, func() int { return db.Processed(t) })
	requests.Wait()
	stop()
	require.NoError(t, <-ended)

	require.Len(t, provider.charges, orders*2/3)
	for order, charges := range provider.charges {
		require.Equal(t, 1, charges)
		require.Equal(t, 1, db.Int(t, "select count(*) from %s.outbox where aggregateid = $1", order), "the refunds of %s", order)
	}
	require.Equal(t, orders*2/3, db.Int(t, "select count(*) from %s.outbox"))
	require.Equal(t, orders/3, db.Int(t, "select count(*) from %s.orders where status = 'canceled'"))
}

type httpCharger struct{ client *http.Client }

func (c httpCharger) Charge(ctx context.Context, key string, p payment) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://127.0.0.1/charges", strings.NewReader(fmt.Sprint(p)))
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
	case strings.Contains(string(body), "empty"):
		return "", errDeclined
	}
	return string(body), err
}

func TestGuideHandlerPassesTheKit(t *testing.T) {
	t.Parallel()
	released := make(chan int, 1)
	consumertest.Run(t, consumertest.Case{
		DatabaseURL: pgtest.URL(t),
		Setup:       ordersTable + `insert into orders (id, status, canceled) values ('1', 'charging', false), ('2', 'charging', false), ('3', 'charging', true)`,
		Worker: func(e consumertest.Env) consumer.Config[pgx.Tx] {
			store, err := steps.New(e.Pool, steps.Config{})
			require.NoError(t, err)
			provider := observedCharger{httpCharger{e.HTTP}, func() {
				if e.Pool.Stat().AcquiredConns() == 0 {
					select {
					case released <- 0:
					default:
					}
				}
			}}
			return ackafter.Consumer{Handler: chargeHandler(store, provider), ConcurrentCalls: 1000}.RunnerConfig()
		},
		HTTP: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) }),
		Messages: consumertest.JSON(
			payment{Order: "1", Card: "valid", Cents: 250},
			payment{Order: "2", Card: "empty", Cents: 250},
			payment{Order: "3", Card: "valid", Cents: 250},
		),
		Changed: []byte(`{"order": "1", "card": "valid", "cents": 300}`),
		Strict:  true,
		Except:  []string{"double_click"},
		Ignore:  []string{"uncertain_decline"},
	})
	require.Len(t, released, 1, "the kit must run the handler with the setting")
}

// observedCharger calls before in each charge.
type observedCharger struct {
	charger
	before func()
}

func (c observedCharger) Charge(ctx context.Context, key string, p payment) (string, error) {
	c.before()
	return c.charger.Charge(ctx, key, p)
}
