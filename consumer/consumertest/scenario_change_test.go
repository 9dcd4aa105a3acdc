package consumertest_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/steps"
)

// changedCharge is a case whose handler charges in a step with the given HTTP method and options.
func changedCharge(method string, options func(payment) []steps.Option) consumertest.Case {
	c := handler(ledger, func(e consumertest.Env) func(context.Context, pgx.Tx, payment) error {
		store, invalid := steps.New(e.Pool, steps.Config{})
		return func(ctx context.Context, tx pgx.Tx, p payment) error {
			if invalid != nil {
				return invalid
			}
			_, err := steps.Do(ctx, store.FromContext(ctx), "charge", func(ctx context.Context, key string) (bool, error) {
				body := strings.NewReader(fmt.Sprintf("key=%s&cents=%d", key, p.Cents))
				request, err := http.NewRequestWithContext(ctx, method, "https://provider.example/charges", body)
				if err != nil {
					return false, err
				}
				response, err := e.HTTP.Do(request)
				if err != nil {
					return false, err
				}
				return true, response.Body.Close()
			}, options(p)...)
			if err != nil {
				return err
			}
			_, err = tx.Exec(ctx, "update accounts set balance = balance + $2 where id = $1", p.Account, p.Cents)
			return err
		}
	})
	c.Changed = consumertest.JSON(payment{"a", 9000})[0].Body
	c.Except = consumertest.AllBut("changed_after_rollback")
	return c
}

func TestChangedMessagePassesWithInput(t *testing.T) {
	t.Parallel()
	for _, method := range []string{http.MethodPost, http.MethodPut} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			c := changedCharge(method, func(p payment) []steps.Option { return []steps.Option{steps.Input(p.Cents)} })
			c.DatabaseURL = pgtest.URL(t)
			consumertest.Run(t, c)
		})
	}
}

// The PUT holds a serial number, which is higher after a rollback.
func TestChangedMessageMayAlterAPutOutsideOfSteps(t *testing.T) {
	t.Parallel()
	c := handler(ledger+"; create sequence versions", func(e consumertest.Env) func(context.Context, pgx.Tx, payment) error {
		send := func(ctx context.Context, method, path string) error {
			request, err := http.NewRequestWithContext(ctx, method, "https://provider.example"+path, nil)
			if err != nil {
				return err
			}
			response, err := e.HTTP.Do(request)
			if err != nil {
				return err
			}
			return response.Body.Close()
		}
		return func(ctx context.Context, tx pgx.Tx, p payment) error {
			var version int
			if err := tx.QueryRow(ctx, "select nextval('versions')").Scan(&version); err != nil {
				return err
			}
			return errors.Join(
				book(ctx, tx, p),
				send(ctx, http.MethodPost, "/receipts/"+consumer.MessageFrom(ctx).ID),
				send(ctx, http.MethodPut, fmt.Sprintf("/payments/%d?version=%d", p.Cents, version)),
			)
		}
	})
	c.Changed = consumertest.JSON(payment{"a", 9000})[0].Body
	c.Except = consumertest.AllBut("changed_after_rollback")
	c.DatabaseURL = pgtest.URL(t)
	consumertest.Run(t, c)
}
