package browser

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// A deployment fails every message of a consumer with five keys. Only five messages fail; the others are blocked.
func TestStandstillInChromium(t *testing.T) {
	testmain.SkipUnlessFull(t)
	pgtest.URL(t)
	b := newTab(t, startBrowser(t).MustPage().MustSetViewport(1280, 720, 1, false))
	failAfter(b, 20)

	b.open(b.home + "/overview")
	b.MustElementR(`#subscribers [data-label=Blocked]`, `\d{3}`)
	b.MustElement("#headline.critical")
	b.requireText(`#subscribers [data-label="Last success"]`, "ago")
	require.NotContains(t, b.MustElement("#findings").MustText(), "ackafter ")
	require.True(t, b.MustEval(`() => [...document.querySelectorAll(".table")].every((e) => e.scrollWidth <= e.clientWidth)`).Bool())
	b.screenshot("standstill-desktop", "light")
	b.MustSetViewport(390, 800, 1, false)
	b.screenshot("standstill-phone", "dark")

	b.follow("Failed messages page")
	b.requireText("main", "Blocked by these")
}

// failAfter runs a consumer that gets ten messages a second, and fails all but the first few.
func failAfter(b *tab, successes int64) {
	ctx := b.t.Context()
	app, err := ackafter.Open(ctx, ackafter.Config{
		DatabaseURL: pgtest.URL(b.t),
		Schema:      b.Schema,
		Keep:        30 * 24 * time.Hour,
		Logger:      slog.New(slog.DiscardHandler),
	})
	require.NoError(b.t, err)
	b.t.Cleanup(func() { app.Close() })
	payments := memory.New()
	book := func(_ context.Context, _ pgx.Tx, m *consumer.Message) error {
		if len(m.Body) == 0 {
			return nil
		}
		return errors.New(`book payment: unknown currency "EUR"`)
	}
	app.Consume(ackafter.Consumer{Name: "billing", Source: payments, Workers: 4, Handler: consumer.HandlerFunc[pgx.Tx](book)})
	app.Publish(memory.NewPublisher(memory.New()))

	var running sync.WaitGroup
	b.t.Cleanup(running.Wait)
	running.Go(func() { assert.NoError(b.t, app.Run(ctx)) })
	running.Go(func() {
		for i := int64(0); syncutil.Sleep(ctx, 100*time.Millisecond); i++ {
			m := &consumer.Message{ID: fmt.Sprint("pay-", i), Key: fmt.Append(nil, "tenant-", i%5), Time: time.Now()}
			if i >= successes {
				m.Body = []byte(`{"currency": "EUR"}`)
			}
			payments.Publish(m)
		}
	})
}
