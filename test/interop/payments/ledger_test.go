package payments

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/outbox"
)

// Guarantee: S1.
func TestLedgerBalancesOnOrdinaryDays(t *testing.T) {
	t.Parallel()
	for seed := range testmain.Size[uint64](1, 20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			l := newLedger(t, func(*ledger) {})
			require.NoError(t, l.play(seed))
			require.Positive(t, l.resolved, "no step has needed the operator")
			require.Zero(t, l.db.Int(t, `select count(*) from ackafter.steps where state in ('started', 'undoing')`))
			require.Empty(t, l.listedSteps())
		})
	}
}

func TestLedgerRunsThePrintedBlock(t *testing.T) {
	t.Parallel()
	read := func(path string) string {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		return strings.Join(strings.Fields(string(text)), " ")
	}
	block := regexp.MustCompile("checks the order itself.*?```go(.*?)```").FindStringSubmatch(read("../../../docs/steps.md"))
	require.NotNil(t, block)
	require.Contains(t, read("guide_test.go"), "func newHandler(app *ackafter.App, provider charger) handler {"+block[1]+"return charge }")
}

// ledger runs a shop, and plays its API, its operator and its auditor.
type ledger struct {
	*service
	shop
	failures  *failures.Store
	commandID func(c command, request string) string // starts with the order and a slash
	sent      map[string]bool                        // by ID
	resolved  int                                    // steps
}

// newLedger starts a shop that follows the guide, apart from what change does to it.
func newLedger(t *testing.T, change func(*ledger)) *ledger {
	l := &ledger{service: newService(t), sent: map[string]bool{}}
	l.gateway = &gateway{accounts: map[string]*account{}}
	l.client = l.gateway
	l.refund = l.refundIfOpen
	l.reserve = takeUnits
	l.cancel = cancelAndGiveBack
	l.commandID = func(_ command, request string) string { return request }
	l.db.MustExec(t, ledgerTables)
	var err error
	l.failures, err = failures.New(l.db.Pool, failures.Config{})
	require.NoError(t, err)
	l.start(func(app *ackafter.App, charge handler) {
		l.store = app.Steps()
		l.charge = charge
		change(l)
		app.Consume(ackafter.Consumer{
			Name:    "billing",
			Source:  app.Local("billing", func(c *outbox.Config) { c.Poll = 10 * time.Millisecond }),
			Handler: consumer.JSON(l.handleWithFaults),
			Workers: 4,
			Configure: func(c *consumer.Config[pgx.Tx]) { // every failure is set aside, so later commands could overtake it
				c.Attempts = 1
				c.Retry.Max = time.Millisecond
				c.RetryLater = slices.Repeat([]time.Duration{time.Millisecond}, 10)
				c.RetryPoll = 10 * time.Millisecond
			},
		})
	})
	return l
}

// play runs random histories, and returns the error of the first audit that fails.
func (l *ledger) play(seed uint64) error {
	const customers, days = 40, 7
	random := rand.New(rand.NewPCG(seed, 0))
	var all []*history
	current := make([]*history, customers)
	for range days {
		for i, h := range current {
			if h == nil || h.state == "canceled" {
				h = l.place(fmt.Sprint("order-", len(all)))
				current[i] = h
				all = append(all, h)
			}
			a := randomAction(random, h.state)
			l.begin(h, a, randomConditions(random, a))
		}
		l.finish()
		if err := l.audit(all...); err != nil {
			return err
		}
	}
	return nil
}

func (l *ledger) handleWithFaults(ctx context.Context, tx pgx.Tx, c command) error {
	var isRetry bool
	l.gateway.with(c.Order, func(a *account) { isRetry = a.lastErr != nil })
	if isRetry {
		l.gateway.reach(c.Order, beforeRetry)
	}
	err := l.handle(ctx, tx, c)
	if err == nil && c.Kind == "charge" && c.Cents != price { // as if the books had a constraint
		err = consumer.Permanent(errWrongAmount)
	}
	var dayPasses bool
	l.gateway.with(c.Order, func(a *account) {
		dayPasses = a.dayPasses && errors.Is(err, errTimeout)
		if err == nil && a.take(rollback) {
			err = errors.New(string(rollback))
		}
		a.lastErr = err
	})
	if dayPasses {
		l.expireKeys(c.Order)
	}
	return err
}

func (l *ledger) expireKeys(order string) {
	l.gateway.with(order, func(a *account) { clear(a.byKey) })
	_, err := l.db.Exec(l.t.Context(), `update ackafter.steps
		set started_at = started_at - interval '25 hours', busy_until = busy_until - interval '25 hours'
		where starts_with(scope_id, $1)`, order+"/")
	assert.NoError(l.t, err)
}

func (l *ledger) place(order string) *history {
	l.db.MustExec(l.t, `insert into orders values ($1, 'open')`, order)
	return &history{order: order, state: "open"}
}

// begin writes the commands of an action, as one request for each would.
func (l *ledger) begin(h *history, a action, under conditions) {
	l.gateway.with(h.order, func(account *account) { account.conditions = under })
	if a.prepare != nil {
		l.gateway.with(h.order, a.prepare)
	}
	if a.staffCancels != never {
		l.gateway.at(h.order, a.staffCancels, func() { l.cancelDirectly(h.order) })
	}
	var events []outbox.Event
	for i, c := range h.apply(a, under) {
		if c.Kind == "refund" {
			l.db.MustExec(l.t, `insert into refunds values ($1, $2, $3) on conflict do nothing`, c.Refund, c.Order, c.Cents)
		}
		body, err := json.Marshal(c)
		require.NoError(l.t, err)
		id := l.commandID(c, fmt.Sprintf("%s/request-%d-%d", h.order, len(h.log), i))
		events = append(events, outbox.Event{ID: id, Destination: "billing", Topic: "billing", Key: h.order, Body: body})
		l.sent[id] = true
	}
	if under.fault == redelivery {
		events = append(events, events...)
	}
	ctx := l.t.Context()
	for _, e := range events {
		require.NoError(l.t, pgx.BeginFunc(ctx, l.db.Pool, func(tx pgx.Tx) error { return outbox.Write(ctx, tx, e) }))
	}
}

// finish returns once every command has been handled, and the operator has nothing left to do.
func (l *ledger) finish() {
	poll.Equal(l.t, "the handled and the waiting commands", fmt.Sprint(len(l.sent), " 0"), func() (progress string) {
		l.resolveUncertainSteps()
		l.settleSkippedCalls()
		l.correctAmounts()
		require.NoError(l.t, l.db.QueryRow(l.t.Context(), `select concat_ws(' ',
			(select count(*) from ackafter.processed_messages),
			(select count(*) from ackafter.outbox),
			(select string_agg(concat(message_id, ': ', error), '; ') from ackafter.failed_messages))`).Scan(&progress))
		return progress
	})
	l.refundCanceledOrders()
}

// audit describes each order for which the customer, the provider and the books disagree.
func (l *ledger) audit(histories ...*history) error {
	var errs []error
	for _, h := range histories {
		var status string
		var booked balance
		var declines int
		row := l.db.QueryRow(l.t.Context(), `select status, cents, shipments, declines from books where id = $1`, h.order)
		require.NoError(l.t, row.Scan(&status, &booked.Cents, &booked.Shipments, &declines))
		actual := l.gateway.balance(h.order)
		if actual != h.want || booked != h.want || status != h.status() {
			errs = append(errs, fmt.Errorf("%s should be %s with %+v, but the provider has %+v, and the books %s with %+v, after:\n\t%s",
				h.order, h.status(), h.want, actual, status, booked, strings.Join(h.log, "\n\t")))
		}
		if declines != h.declines {
			errs = append(errs, fmt.Errorf("%s shows its customer %d of %d declines, after:\n\t%s",
				h.order, declines, h.declines, strings.Join(h.log, "\n\t")))
		}
	}
	return errors.Join(errs...)
}
