package simulation

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/webhook"
)

// publisherOfTheManual returns the settings of "Sending webhooks" in docs/webhooks.md.
func publisherOfTheManual(app *ackafter.App, notifyOnce, disable func(context.Context, string)) webhook.PublisherConfig {
	return webhook.PublisherConfig{
		Lookup: func(ctx context.Context, m *consumer.Message) (to webhook.Receiver, err error) {
			err = app.Pool().QueryRow(ctx, `select url, secrets from receivers where customer = $1`, m.Topic).Scan(&to.URL, &to.Secrets)
			if errors.Is(err, pgx.ErrNoRows) { // deleted or disabled
				err = consumer.Permanent(err)
			}
			return to, err
		},
		OnReceiverFailure: func(ctx context.Context, f webhook.ReceiverFailure) {
			notifyOnce(ctx, f.Name) // the name is the topic
			if f.Gone {
				disable(ctx, f.Name) // Lookup then finds no row
			}
		},
	}
}

func TestManualPrintsTheSimulatedPublisher(t *testing.T) {
	t.Parallel()
	settingsIn := func(path string) []string {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		return strings.Fields(regexp.MustCompile(`(?s)webhook\.PublisherConfig\{\n.*?\},\n\t?\}`).FindString(string(text)))
	}
	printed := settingsIn("../../docs/webhooks.md")
	require.NotEmpty(t, printed)
	require.Equal(t, settingsIn("receiver_outage_test.go"), printed)
}

// customerServers are the receivers "down", which is unavailable until recovery, and "gone".
type customerServers struct {
	recovery time.Time

	mu       sync.Mutex
	accepted []string
}

func (s *customerServers) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := http.StatusOK
	switch {
	case r.URL.Path == "/gone":
		status = http.StatusGone
	case time.Now().Before(s.recovery):
		status = http.StatusServiceUnavailable
	default:
		s.accepted = append(s.accepted, r.Header.Get("Webhook-Id"))
	}
	return &http.Response{StatusCode: status, Body: http.NoBody}, nil
}

// sendWebhooksByTheManual runs an app that records its notifications in the table notified.
func (w *world) sendWebhooksByTheManual(servers http.RoundTripper) (stop func()) {
	app, err := ackafter.Open(w.t.Context(), ackafter.Config{
		DatabaseURL:        pgtest.URL(w.t),
		Schema:             w.db.Schema,
		Keep:               30 * 24 * time.Hour,
		SkipMigrations:     true,
		SkipSignalHandling: true,
		Logger:             slog.New(slog.DiscardHandler),
		ConfigurePool: func(cfg *pgxpool.Config) {
			cfg.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false }
			cfg.ConnConfig.RuntimeParams["search_path"] = w.db.Schema + ", pg_catalog"
			cfg.ConnConfig.DialFunc = w.link.dial
		},
	})
	require.NoError(w.t, err)
	executing := func(sql string) func(context.Context, string) {
		return func(ctx context.Context, customer string) {
			_, err := app.Pool().Exec(ctx, sql, customer)
			assert.NoError(w.t, err)
		}
	}
	cfg := publisherOfTheManual(app, executing("insert into notified values ($1) on conflict do nothing"), executing("delete from receivers where customer = $1"))
	cfg.Transport = servers
	cfg.TrustTransport = true
	publisher, err := webhook.NewPublisher(cfg)
	require.NoError(w.t, err)
	app.Publish(publisher, func(c *outbox.Config) {
		c.Destination = "webhooks"
		c.Poll = 30 * time.Second // each poll takes real time
	})
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(w.t, app.Run(ctx)) })
	return func() {
		cancel()
		running.Wait()
		app.Close()
	}
}

// The outage is longer than FailingAfter, so the app is told that the receiver keeps failing.
func TestReceiverThatIsDownFor70MinutesGetsEveryEvent(t *testing.T) {
	simulate(t, func(w *world) {
		ctx := w.t.Context()
		exec := func(sql string, args ...any) {
			_, err := w.admin.Exec(ctx, sql, args...)
			require.NoError(w.t, err)
		}
		exec("create table receivers (customer text, url text, secrets text[]); create table notified (customer text primary key)")
		exec("insert into receivers select c, 'http://127.0.0.1/' || c, $1 from unnest('{down,gone}'::text[]) c", []string{webhook.NewSecret()})
		write := func(customer string, n int) (id string) {
			event := outbox.Event{ID: fmt.Sprint(customer, "-", n), Destination: "webhooks", Topic: customer, Key: fmt.Sprint(n / 2), Body: []byte("{}")}
			require.NoError(w.t, pgx.BeginFunc(ctx, w.admin, func(tx pgx.Tx) error { return outbox.Writer{Schema: w.db.Schema}.Write(ctx, tx, event) }))
			return event.ID
		}
		servers := &customerServers{recovery: time.Now().Add(70 * time.Minute)}
		stop := sync.OnceFunc(w.sendWebhooksByTheManual(servers))
		defer stop()

		write("gone", 0)
		var written []string
		for n := range 40 {
			written = append(written, write("down", n))
			time.Sleep(2 * time.Minute)
		}
		deadline := servers.recovery.Add(70 * time.Minute) // the longest delay is an hour, plus a tenth
		for w.count("failed_messages where next_attempt_at is not null") > 0 && time.Now().Before(deadline) {
			time.Sleep(time.Minute)
		}
		stop()
		require.ElementsMatch(w.t, written, servers.accepted, "%d of %d events have arrived", len(servers.accepted), len(written))
		require.Equal(w.t, 2, w.count("notified"))
		require.Zero(w.t, w.count("receivers where customer = 'gone'"))
		exec("delete from failed_messages where topic = 'gone'") // the audit expects no stored messages
	})
}
