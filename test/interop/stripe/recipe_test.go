package main

import (
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/steps"
)

func TestRecipe(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	store, err := steps.New(db.Pool, steps.Config{Schema: db.Schema, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(store.Close)
	for _, card := range []string{"succeeded", "declined", "detached", "requires_payment_method", "processing"} {
		for _, lost := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, response lost %t", card, lost), func(t *testing.T) {
				t.Parallel()
				m := newMock()
				server := httptest.NewServer(m)
				t.Cleanup(server.Close)
				sc := newClient(server.URL)
				scope := store.Of("billing", t.Name())
				// attempt repeats a call whose first response is lost.
				attempt := func(call func() error) error {
					if lost {
						m.locked(func() { m.loseResponses = true })
						err := call()
						require.Error(t, err)
						require.NotErrorIs(t, err, steps.ErrRefused)
						m.locked(func() { m.loseResponses = false })
					}
					return call()
				}
				p := Payment{Customer: "cus_1", Card: card, Cents: 500}
				var intent string
				charge := func() (err error) {
					intent, err = Charge(t.Context(), sc, scope, p)
					return err
				}
				switch err := attempt(charge); card {
				case "succeeded":
					require.NoError(t, err)
				case "processing":
					require.ErrorContains(t, err, "undecided")
					m.locked(func() { m.objects[0].Status = "succeeded" })
				default:
					require.ErrorIs(t, err, steps.ErrRefused)
					p.Card = "succeeded"
				}
				require.NoError(t, charge())

				refund := func() error { return Refund(t.Context(), sc, scope, intent) }
				m.locked(func() { m.failRefunds = true })
				require.ErrorIs(t, attempt(refund), steps.ErrRefused)
				m.locked(func() { m.failRefunds = false })
				require.NoError(t, steps.Resolve(t.Context(), scope, "refund", nil))
				require.NoError(t, attempt(refund))
				require.NoError(t, refund())
				charges, returned := m.balance("cus_1")
				require.Equal(t, []int{1, 1}, []int{charges, returned})
			})
		}
	}
}

// balance counts a customer's charges and refunds that have succeeded.
func (m *mock) balance(customer string) (charges, returned int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, intent := range m.list(intents, customer) {
		if intent.Status == "succeeded" {
			charges++
		}
		for _, refund := range m.list(refunds, intent.ID) {
			if refund.Status == "succeeded" {
				returned++
			}
		}
	}
	return charges, returned
}

func TestManualQuotesTheProgram(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/payments.md")
	require.NoError(t, err)
	for _, file := range []string{"checkout.go", "stripe.go", "schema.sql"} {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		parts := strings.SplitN(string(source), "\n)\n\n", 2) // the page omits the imports
		require.True(t, strings.Contains(string(page), parts[len(parts)-1]+"```"), "docs/payments.md must quote %s", file)
	}
}
