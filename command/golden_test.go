package command_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
)

// The expected values of this file are stored data. If one changes, a retry or a restore calls a provider with another key.

func lines(t *testing.T, db *pgtest.DB, sql string) []string {
	t.Helper()
	rows, _ := db.Query(t.Context(), db.SQL(sql))
	all, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(t, err)
	return all
}

// Guarantee: Q2.
func TestGoldenEvents(t *testing.T) {
	t.Parallel()
	app, db := open(t)
	q := &command.Queue{Name: "orders"}
	charge, expire := q.Command("charge", payment.key), q.Command("expire", command.NoKey[string])
	send := func(ctx context.Context, tx pgx.Tx, p payment) error {
		return errors.Join(
			charge.Send(ctx, tx, p),
			charge.Part("tip").Send(ctx, tx, p),
			charge.WithID("ann/7").Send(ctx, tx, p),
			expire.At(time.Now().Add(time.Hour)).Send(ctx, tx, p.Order))
	}
	takeEvents := func() []string {
		return lines(t, db, `with now as (delete from %s.outbox returning *), later as (delete from %s.outbox_scheduled returning *)
			select concat_ws(' ', id, destination, aggregatetype, type, aggregateid, convert_from(payload, 'UTF8')) from (
				select 1 as kind, seq, id, destination, aggregatetype, type, aggregateid, payload from now union all
				select 2, seq, id, destination, aggregatetype, type, aggregateid, payload from later) events order by kind, seq`)
	}
	const chargeOfOrder = ` orders orders charge o-1 {"Order":"o-1","Card":"","Cents":250}`

	keys, err := app.Keys(idempotency.Config{Tenant: func(*http.Request) string { return "ann" }})
	require.NoError(t, err)
	r := httptest.NewRequest(http.MethodPost, "/", nil)
	r.Header.Set("Idempotency-Key", "key-1")
	keys.Handle("pay", func(tx pgx.Tx, _ http.ResponseWriter, r *http.Request) {
		err = send(r.Context(), tx, payment{Order: "o-1", Cents: 250})
	}).ServeHTTP(httptest.NewRecorder(), r)
	require.NoError(t, err)
	require.Equal(t, []string{
		"charge/622d789b-572c-8d72-ba25-9fd4dc5252bc" + chargeOfOrder,
		"charge/7d533bd8-3f3e-8894-ac7a-82da840c8a34" + chargeOfOrder,
		"charge-ann/7" + chargeOfOrder,
		`expire/035bf49d-86e7-8551-af88-a9caf3ef999d orders orders expire "o-1"`,
	}, takeEvents(), "of a request")

	inTx(t, app, func(tx pgx.Tx) error {
		return outbox.Write(t.Context(), tx, outbox.Event{ID: "m-1", Destination: "in", Topic: "in", Body: []byte(`{"Order": "o-1", "Cents": 250}`)})
	})
	app.Consume(ackafter.Consumer{Name: "billing", Source: app.Local("in"), Handler: consumer.JSON(send)})
	start(t, app)
	poll.Equal(t, "the waiting messages", 0, func() int { return db.Int(t, `select count(*) from %s.outbox where destination = 'in'`) })
	require.Equal(t, []string{
		"charge/e18506e0-808c-8d2b-b9fc-853c7a9992d4" + chargeOfOrder,
		"charge/d0467cb8-a84e-8531-a719-801754631954" + chargeOfOrder,
		"charge-ann/7" + chargeOfOrder,
		`expire/29e5fd3a-974e-87d1-ac55-0e4940ad0516 orders orders expire "o-1"`,
	}, takeEvents(), "of a message")
}

// Guarantee: Q2.
func TestGoldenSteps(t *testing.T) {
	t.Parallel()
	type invoice struct {
		Lines  map[string]int64 `json:"lines"`
		Due    time.Time        `json:"due"`
		Payer  payment          `json:"payer"`
		Note   string           `json:"note"`
		Tax    *int             `json:"tax"`
		Copies []string         `json:"copies"`
	}
	app, db := open(t)
	q := &command.Queue{Name: "orders"}
	charge, bill, mail := q.Command("charge", payment.key), q.Command("bill", command.NoKey[invoice]), q.Command("mail", command.NoKey[string])
	app.Handle(q,
		charge.Notify(func(context.Context, string, payment) error { return nil }),
		bill.Call(command.Call[invoice, struct{}]{
			Step: "old name", Options: withKeys(), Do: func(context.Context, string, invoice) (struct{}, error) { return struct{}{}, nil },
		}),
		mail.Notify(func(context.Context, string, string) error { return nil }))
	inTx(t, app, func(tx pgx.Tx) error {
		return errors.Join(
			charge.WithID("1").Send(t.Context(), tx, payment{Order: "o-1", Cents: 250}),
			bill.WithID("1").Send(t.Context(), tx, invoice{
				Lines: map[string]int64{"tea": 1<<53 + 1, "cake": 0}, Due: time.Date(2027, 1, 13, 6, 0, 0, 0, time.UTC), Payer: payment{Card: "<é>"}, Tax: new(0),
			}),
			mail.WithID("1").Send(t.Context(), tx, "ann@example.com"))
	})
	start(t, app)
	poll.Equal(t, "the handled commands", 3, func() int { return db.Processed(t) })
	require.Equal(t, []string{
		"orders | bill-1 | old name | 37902f82-7d39-84f2-87af-3261addb1294 | " +
			"76524579a1c0626b5c1e33888dac2c7b416bb07bf981285bd48a71c457027c1b | ff861573784488f1cd119e32218e3ab2af9667ae10006fe5097475e8349a3a8e",
		"orders | charge-1 | charge | 79c0e57d-4c2e-8b66-8a82-be4245560351 | " +
			"88a2899a1b7e6c1bd954fab842e236e5a7b86c869314744e64f014d0188d05ce | 52f70c6375e7fd6de221f27e69514f128f3f7adc76bc012c080149ab9f0dad7f",
		"orders | mail-1 | mail | 78dbaf40-43e5-8d87-8d8d-1532702d431b | " +
			"61c26e6edb6acdd1208f2c2003c5b6929b85ddb08049a8cd9ac5f39831fe54ea | 30f8ca70c2ac393c21ca923821ebc8181e2821299672d48a080a111d94673d39",
	}, lines(t, db, `select concat_ws(' | ', scope, scope_id, step, call_key, encode(input_hash, 'hex'), encode(input_fingerprint, 'hex'))
		from %s.steps order by scope_id`))
}
