package shop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/steps"
)

type payment struct {
	Order string
	Card  string
	Cents int
}

// chargeHandler returns the handler of docs/steps.md that checks the order. In production, store is app.Steps().
func chargeHandler(store *steps.Store, provider providerClient) consumer.Handler[pgx.Tx] {
	charge := func(ctx context.Context, tx pgx.Tx, p payment) error {
		var status string
		if err := tx.QueryRow(ctx, `update orders set status = status where id = $1 returning status`, p.Order).Scan(&status); err != nil {
			return err
		}
		if status != "open" { // as after a double click
			return inbox.ExecOne(ctx, tx, `insert into declines values ($1, $2)`, p.Order, "the order is "+status)
		}
		chargeID, err := steps.Do(ctx, store.FromContext(ctx), "charge", func(ctx context.Context, key string) (string, error) {
			chargeID, err := provider.Charge(ctx, key, p) // sends key as the Idempotency-Key
			if errors.Is(err, errDeclined) {
				return "", steps.Refuse(err)
			}
			return chargeID, err
		}, steps.Input(p))
		switch {
		case errors.Is(err, steps.ErrRefused):
			return inbox.ExecOne(ctx, tx, `insert into declines values ($1, $2)`, p.Order, err.Error())
		case err != nil:
			return err
		}
		if err := inbox.ExecOne(ctx, tx, `insert into payments values ($1, $2)`, p.Order, chargeID); err != nil {
			return err
		}
		return inbox.ExecOne(ctx, tx, `update orders set status = 'paid' where id = $1`, p.Order)
	}
	return consumer.JSON(charge)
}

var errDeclined = errors.New("the card is declined")

// providerClient stands for the SDK of a payment provider.
type providerClient struct{ HTTP *http.Client }

// Charge returns the ID of the charge, or errDeclined.
func (c providerClient) Charge(ctx context.Context, key string, p payment) (string, error) {
	form := url.Values{"order": {p.Order}, "card": {p.Card}, "cents": {strconv.Itoa(p.Cents)}}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://provider.example/charges", strings.NewReader(form.Encode()))
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Idempotency-Key", key)
	response, err := c.HTTP.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	var charge struct{ ID, Status string }
	if err := json.NewDecoder(response.Body).Decode(&charge); err != nil {
		return "", fmt.Errorf("read the provider's response (%s): %w", response.Status, err)
	}
	switch charge.Status {
	case "succeeded":
		return charge.ID, nil
	case "declined":
		return "", errDeclined
	default:
		return "", fmt.Errorf("the provider responds with %s and the status %q", response.Status, charge.Status)
	}
}
