package charge

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/steps"
)

var orders = &command.Queue{Name: "orders"}
var charge = orders.Command("charge", func(p Payment) string { return p.Order })

// SendCommand starts a payment with ackafter.
func SendCommand(ctx context.Context, tx pgx.Tx, p Payment) error {
	return charge.Send(ctx, tx, p)
}

// HandleCommand registers the handler of SendCommand.
func HandleCommand(app *ackafter.App, provider Provider) {
	app.Handle(orders, charge.Call(command.Call[Payment, string]{
		Options: []steps.Option{steps.KeyLifetime(24 * time.Hour)},
		Do: func(ctx context.Context, key string, p Payment) (string, error) {
			chargeID, err := provider(ctx, key, p)
			if errors.Is(err, ErrDeclined) {
				return "", steps.Refuse(err)
			}
			return chargeID, err
		},
		Book: func(ctx context.Context, tx pgx.Tx, p Payment, chargeID string) error {
			return inbox.ExecOne(ctx, tx, markPaid, p.Order, chargeID)
		},
		Refused: func(ctx context.Context, tx pgx.Tx, p Payment, _ error) error {
			return inbox.ExecOne(ctx, tx, reopen, p.Order)
		},
	}))
}
