package payments

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// supply is the history of something that orders compete for: the cents in a wallet, or the items in stock.
// For a wallet, the call of the guide's block is a payout. Purchases, as at a counter, need neither a call nor an order.
type supply struct {
	id                                 string
	perDelivery, perOrder, perPurchase int // units

	delivered int
	purchased atomic.Int64
	orders    []*history
	rejected  int // orders
}

func newWallet(id string) *supply {
	return &supply{id: id, perDelivery: 700, perOrder: price, perPurchase: 300}
}

func newStock(id string) *supply {
	return &supply{id: id, perDelivery: 1, perOrder: 1, perPurchase: 1}
}

func TestLedgerBalancesWalletsAndScarceStock(t *testing.T) {
	t.Parallel()
	const pairs, days = 4, 7
	for seed := range testmain.Size[uint64](1, 20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			l := newLedger(t, func(*ledger) {})
			random := rand.New(rand.NewPCG(seed, 1))
			var supplies []*supply
			for i := range pairs {
				supplies = append(supplies, newWallet(fmt.Sprint("wallet-", i)), newStock(fmt.Sprint("stock-", i)))
			}
			for range days {
				for _, s := range supplies {
					l.beginDay(s, random)
				}
				l.finish()
				for _, s := range supplies {
					require.NoError(t, l.auditSupply(s))
					require.Positive(t, s.rejected, "%s has never run out", s.id)
				}
			}
			require.Empty(t, l.listedSteps())
		})
	}
}

func TestLedgerFindsWrongReservations(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		mistake  func(*ledger)
		action   string
		findings []string
	}{
		{"as in the guide", func(*ledger) {}, "pay", nil},
		{"in the step's handler", reserveInHandler, "pay", []string{"wallet has received 700, but 800 are spent", "stock has received 1, but 2 are spent"}},
		{"never given back", keepReservations, "pay too late", []string{"wallet has received 700, but 0 are spent", "stock has received 1, but 0 are spent"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			l := newLedger(t, c.mistake)
			var err error
			for _, s := range []*supply{newWallet("wallet"), newStock("stock")} {
				l.deliver(s)
				l.placeAgainst(s)
				l.begin(s.orders[0], actionNamed(c.action), conditions{fault: lostResponse})
				l.finish()
				err = errors.Join(err, l.auditSupply(s))
			}
			if c.findings == nil {
				require.NoError(t, err)
			}
			for _, finding := range c.findings {
				require.ErrorContains(t, err, finding)
			}
		})
	}
}

func reserveInHandler(l *ledger) {
	l.reserve = func(context.Context, pgx.Tx, string) error { return nil }
	charge := l.charge
	l.charge = func(ctx context.Context, tx pgx.Tx, p payment) error {
		err := takeUnits(ctx, tx, p.Order)
		switch {
		case errors.Is(err, pgx.ErrNoRows):
			return decline(ctx, tx, p.Order, "too little is available")
		case err != nil:
			return err
		}
		return charge(ctx, tx, p)
	}
}

func keepReservations(l *ledger) {
	l.cancel = func(ctx context.Context, tx pgx.Tx, order string) error { return setStatus(ctx, tx, order, "canceled") }
}

// beginDay places more orders than a delivery covers, and begins an action for each open order.
func (l *ledger) beginDay(s *supply, random *rand.Rand) {
	l.deliver(s)
	for range 3 {
		l.placeAgainst(s)
	}
	names := []string{
		"pay", "double click", "second card", "no funds today", "pay as the order expires", "pay too late", "cancel as the order expires",
	}
	for _, h := range s.orders {
		if h.state == "open" {
			a := actionNamed(names[random.IntN(len(names))])
			l.begin(h, a, randomConditions(random, a))
		}
	}
}

func (l *ledger) deliver(s *supply) {
	l.db.MustExec(l.t, `insert into supplies values ($1, $2)
		on conflict (id) do update set available = supplies.available + excluded.available`, s.id, s.perDelivery)
	s.delivered += s.perDelivery
}

// placeAgainst is the request that creates an order, unless s has run out. If an attempt for that order fails,
// a purchase arrives before the retry.
func (l *ledger) placeAgainst(s *supply) {
	ctx := l.t.Context()
	order := fmt.Sprint(s.id, "-order-", len(s.orders))
	err := pgx.BeginFunc(ctx, l.db.Pool, func(tx pgx.Tx) error {
		err := inbox.ExecOne(ctx, tx, `insert into orders (id, status, supply, units) values ($1, 'open', $2, $3)`, order, s.id, s.perOrder)
		if err != nil {
			return err
		}
		return l.reserve(ctx, tx, order)
	})
	if errors.Is(err, pgx.ErrNoRows) {
		s.rejected++
		return
	}
	require.NoError(l.t, err)
	s.orders = append(s.orders, &history{order: order, state: "open"})
	l.gateway.at(order, beforeRetry, func() { l.purchase(s) })
}

func (l *ledger) purchase(s *supply) {
	tag, err := l.db.Exec(l.t.Context(), `update supplies set available = available - $2 where id = $1 and available >= $2`, s.id, s.perPurchase)
	assert.NoError(l.t, err)
	s.purchased.Add(tag.RowsAffected() * int64(s.perPurchase))
}

// auditSupply audits the orders of s, and accounts for each unit. The provider, and not the books, shows what orders have spent.
func (l *ledger) auditSupply(s *supply) error {
	spent := int(s.purchased.Load())
	reserved := 0
	for _, h := range s.orders {
		spent += int(l.gateway.balance(h.order).Cents/price) * s.perOrder
		if h.state == "open" {
			reserved += s.perOrder
		}
	}
	available := l.db.Int(l.t, `select available from supplies where id = $1`, s.id)
	if available < 0 || spent+reserved+available != s.delivered {
		return fmt.Errorf("%s has received %d, but %d are spent, %d reserved and %d available", s.id, s.delivered, spent, reserved, available)
	}
	return l.audit(s.orders...)
}
