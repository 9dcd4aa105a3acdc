package browser

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/steps"
)

// runApp runs an app on the tab's schema until the test ends.
func (b *tab) runApp(register func(*ackafter.App), options ...func(*ackafter.Config)) *ackafter.App {
	cfg := ackafter.Config{
		DatabaseURL:        pgtest.URL(b.t),
		Schema:             b.Schema,
		Keep:               30 * 24 * time.Hour,
		Logger:             slog.New(slog.DiscardHandler),
		SkipSignalHandling: true,
	}
	for _, configure := range options {
		configure(&cfg)
	}
	app, err := ackafter.Open(b.t.Context(), cfg)
	require.NoError(b.t, err)
	b.t.Cleanup(func() { app.Close() })
	register(app)
	var running sync.WaitGroup
	b.t.Cleanup(running.Wait)
	running.Go(func() { assert.NoError(b.t, app.Run(b.t.Context())) })
	return app
}

func (b *tab) await(what, from string, want int) {
	b.t.Helper()
	poll.Equal(b.t, what, want, func() int { return b.Int(b.t, "select count(*) from "+from) })
}

type transfer struct {
	ID    string `json:"id"`
	Cents int    `json:"cents"`
}

func settleStep(t *testing.T, b *tab) {
	payouts := memory.New()
	callKeys := make(chan string, 10)
	app := b.runApp(func(app *ackafter.App) {
		store := app.Steps()
		timeOut := func(_ context.Context, key string) (transfer, error) {
			callKeys <- key
			return transfer{}, errors.New("timeout")
		}
		pay := func(ctx context.Context, _ pgx.Tx, _ *consumer.Message) error {
			_, err := steps.Do(ctx, store.FromContext(ctx), "transfer", timeOut, steps.WithoutKeys())
			return err
		}
		app.Consume(ackafter.Consumer{Name: "payouts", Source: payouts, Handler: consumer.HandlerFunc[pgx.Tx](pay)})
	})
	payouts.Publish(&consumer.Message{ID: "payout-7", Body: []byte("{}"), Time: time.Now()})
	b.await("the stored payouts", "%s.failed_messages", 1)
	b.open(b.home + "/overview")
	b.requireText(".facts", "1 with an unknown outcome")
	b.follow("Open steps")
	b.requireText(".contents", "Uncertain steps: 1")

	b.MustExec(t, "update %s.steps set busy_until = now(); update %s.failed_messages set next_attempt_at = now()")
	b.await("the uncertain payouts", "%s.failed_messages where next_attempt_at is null", 1)
	const command = "ackafter steps resolve --scope payouts"
	requireSettling := func(want string) {
		b.open(b.home + "/")
		b.requireText("#findings", "money may have moved")
		b.follow("Retry…")
		b.requireText("#unsettled", "Settle the step")
		b.requireText("#unsettled", command)
		b.requireText("#unsettled", want)
		b.requireNoText("main", "Fix the body")
	}
	requireSettling("--no-effect")
	b.screenshot("unsettled", "light")

	resolve := func(result string) {
		require.NoError(t, steps.Resolve(t.Context(), app.Steps().Of("payouts", "payout-7"), "transfer", json.RawMessage(result)))
		b.lookUp("payout-7")
		b.follow("Retry now")
	}
	resolve(`"tr_1"`)
	b.MustElementR("#outcome", "Failed again")
	b.requireText("#summary", "Settle the step")
	b.requireText("#steps", command)
	b.requireText("#steps", "The expected type is browser.transfer")
	b.requireNoText("main", "Fix the body")
	b.screenshot("misfit", "light")
	requireSettling(`"cents"`)

	resolve(`{"id": "tr_1", "cents": 500}`)
	b.MustElementR("#outcome", "Processed")
	require.Len(t, callKeys, 1)
	b.lookUp(<-callKeys)
	b.requireText(".timeline", "transfer")
}
