package command_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/steps"
)

// The counts omit the statements of Prepare and Book themselves.
func TestStatementsOfACall(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		prepare                func(context.Context, pgx.Tx, *payment) (bool, error)
		statements, roundTrips float64
	}{
		"plain":    {statements: 18, roundTrips: 6},
		"prepared": {prepare: func(context.Context, pgx.Tx, *payment) (bool, error) { return true, nil }, statements: 31, roundTrips: 11},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := pgtest.New(t)
			synctest.Test(t, func(t *testing.T) {
				const n = 50
				var sent pgtest.Traffic
				t.Cleanup(func() { time.Sleep(time.Second) }) // the pool's last health check
				app := openOn(t, db, func(c *ackafter.Config) { c.ConfigurePool = sent.Watch })
				broker := memory.New()
				call := command.Call[payment, struct{}]{
					Step:    "charge",
					Options: []steps.Option{steps.KeyLifetime(time.Hour)},
					Prepare: test.prepare,
					Do:      func(context.Context, string, payment) (struct{}, error) { return struct{}{}, nil },
				}
				app.Consume(ackafter.Consumer{Name: "charges", Source: broker, Workers: 2, Handler: call.Handler(app.Steps())})
				start(t, app)
				for i := range 2 * n {
					if i == n { // the connections have prepared their statements
						sent.Reset()
					}
					broker.Publish(order(fmt.Sprint(i), 1))
					require.NoError(t, broker.Drained(t.Context()))
				}
				require.InDelta(t, test.statements, float64(sent.Statements.Load())/n, 0.5)
				require.InDelta(t, test.roundTrips, float64(sent.RoundTrips.Load())/n, 0.5)
			})
		})
	}
}
