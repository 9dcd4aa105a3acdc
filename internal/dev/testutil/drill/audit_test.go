package drill

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

var threeOrders = []Order{
	{ID: "a", From: 1, To: 2, Cents: 100},
	{ID: "b", From: 2, To: 1, Cents: 100}, // undoes a: the balances alone hide both
	{ID: "c", From: 3, To: 4, Cents: 7},
}

// book applies orders as a worker does.
func book(t *testing.T, db *pgtest.DB, orders ...Order) {
	t.Helper()
	l := ledger{db.Schema}
	for _, o := range orders {
		require.NoError(t, pgx.BeginFunc(t.Context(), db.Pool, func(tx pgx.Tx) error { return l.apply(t.Context(), tx, o, 1) }))
	}
}

func TestAudit(t *testing.T) {
	t.Parallel()
	a, b, c := threeOrders[0], threeOrders[1], threeOrders[2]
	for name, test := range map[string]struct {
		booked                 []Order
		sql                    string // done to the ledger afterwards
		effects, lost, doubled int
		problems               []string // parts of each
	}{
		"clean":            {booked: []Order{a, b, c}, effects: 3},
		"in another order": {booked: []Order{c, b, a}, effects: 3},
		"lost": {booked: []Order{a, b}, effects: 2, lost: 1,
			problems: []string{"account 3 holds 0", "account 4 holds 0"}},
		"doubled": {booked: []Order{a, b, c, c}, effects: 4, doubled: 1,
			problems: []string{"account 3 holds -14", "account 4 holds 14"}},
		"lost and doubled, and the balances hide it": {booked: []Order{a, b, a, b}, effects: 4, lost: 1, doubled: 2,
			problems: []string{"account 3", "account 4"}},
		"never sent": {booked: []Order{a, b, c, {ID: "x", From: 1, To: 1, Cents: 5}}, effects: 4,
			problems: []string{`entries of "x"`}},
		"another amount": {booked: []Order{a, b, {ID: "c", From: 3, To: 4, Cents: 8}}, effects: 3,
			problems: []string{"account 3 holds -8 cents, its entries sum up to -8, and its orders to -7", "account 4"}},
		"a balance without entries": {booked: threeOrders, effects: 3,
			sql:      `update %s.accounts set balance = balance + 1 where id = 9`,
			problems: []string{"account 9 holds 1 cents, its entries sum up to 0", "all accounts together hold 1 cents"}},
		"half an order": {booked: threeOrders, effects: 2, // and a half
			sql:      `delete from %s.entries where order_id = 'c' and account = 4`,
			problems: []string{"account 4 holds 7 cents, its entries sum up to 0"}},
		"an account is gone": {booked: threeOrders, effects: 3,
			sql:      `delete from %s.accounts where id = 4`,
			problems: []string{"account 4 holds 0", "all accounts together hold -7"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := pgtest.New(t)
			l := ledger{db.Schema}
			require.NoError(t, l.create(t.Context(), db.Pool))
			book(t, db, test.booked...)
			if test.sql != "" {
				db.MustExec(t, test.sql)
			}

			content, err := l.read(t.Context(), db.Pool)
			require.NoError(t, err)
			got := content.audit(threeOrders)

			require.Equal(t, test.effects, got.Effects, "effects")
			require.Equal(t, test.lost, got.Lost, "lost")
			require.Equal(t, test.doubled, got.Doubled, "doubled")
			require.Len(t, got.Wrong, test.lost+test.doubled)
			require.Len(t, got.Problems, len(test.problems), "%q", got.Problems)
			for i, part := range test.problems {
				require.Contains(t, got.Problems[i], part)
			}
			require.Equal(t, name == "clean" || name == "in another order", got.Clean())
		})
	}
}

func TestReportIsOneLine(t *testing.T) {
	t.Parallel()
	r := Report{Sent: 5000, Delivered: 5310, Duplicates: 310, Findings: Findings{Effects: 5000}}
	require.Equal(t, "audit: sent=5000 delivered=5310 duplicates=310 effects=5000 lost=0 doubled=0 balanced=yes", r.String())
	r.Findings = Findings{Effects: 4999, Lost: 2, Doubled: 1, Problems: []string{"one"}}
	require.Equal(t, "audit: sent=5000 delivered=5310 duplicates=310 effects=4999 lost=2 doubled=1 balanced=no", r.String())
}
