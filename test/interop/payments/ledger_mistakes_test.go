package payments

import (
	"cmp"
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
)

// Each mistake is a plausible alternative to the guide's advice, and moves the wrong amount without any fault.
func TestLedgerFindsMistakes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		mistake func(*ledger)
		actions []string
		excess  int64 // cents that the customer has paid too much
	}{
		{"no check of the order", chargeUnchecked, []string{"double click"}, price},
		{"search by the order", searchByOrder, []string{"pay", "refund", "second refund", "pay"}, -price},
		{"no check of the refund", refundUnchecked, []string{"pay", "double click on a refund"}, -price / 2},
		{"command with the refund's ID", useRefundID, []string{"pay", "rejected refund", "refund"}, price / 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			l := newLedger(t, c.mistake)
			h := l.place("order")
			for _, name := range c.actions {
				require.NoError(t, l.audit(h))
				a := actionNamed(name)
				l.begin(h, a, conditions{fault: noFault, rejects: a.rejects})
				l.finish()
			}
			require.Error(t, l.audit(h))
			require.Equal(t, c.excess, l.gateway.balance(h.order).Cents-h.want.Cents)
		})
	}
}

func chargeUnchecked(l *ledger) {
	l.charge = func(ctx context.Context, tx pgx.Tx, p payment) error {
		id, err := l.do(ctx, command{payment: p}, entry{kind: "charge", cents: p.Cents})
		if err != nil {
			return err
		}
		return bookPayment(ctx, tx, p.Order, id)
	}
}

func searchByOrder(l *ledger) {
	charge := l.charge
	l.charge = func(ctx context.Context, tx pgx.Tx, p payment) error {
		if _, found := l.gateway.find(p.Order, func(e *entry) bool { return e.kind == "charge" }); found {
			return setStatus(ctx, tx, p.Order, "paid")
		}
		return charge(ctx, tx, p)
	}
}

func refundUnchecked(l *ledger) { l.refund = l.sendRefund }

func useRefundID(l *ledger) {
	l.commandID = func(c command, request string) string { return cmp.Or(c.Refund, request) }
}
