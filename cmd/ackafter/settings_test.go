package main

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
	"github.com/ackafter/ackafter/webhook"
)

// unusualSettings has a legal value that few databases have, and the usual one.
var unusualSettings = []struct{ name, unusual, usual string }{
	{"datestyle", "SQL, DMY", "ISO"},
	{"intervalstyle", "sql_standard", "postgres"},
	{"timezone", "Pacific/Chatham", "UTC"},
	{"bytea_output", "escape", "hex"},
	{"default_transaction_isolation", "serializable", "read%20committed"},
}

func TestAppAndCommandsOnADatabaseWithUnusualSettings(t *testing.T) {
	t.Parallel()
	unusualURL := exampletest.Database(t, pgtest.URL(t))
	usualURL := unusualURL
	db := &pgtest.DB{Pool: pgtest.Pool(t, unusualURL), Schema: "ackafter"}
	t.Cleanup(db.Close)
	for _, s := range unusualSettings {
		db.MustExec(t, "alter database "+db.Config().ConnConfig.Database+" set "+s.name+" = '"+s.unusual+"'")
		usualURL += "&" + s.name + "=" + s.usual
	}
	db.MustExec(t, "create table public.effects (id text)")

	runWholeApp(t, db, unusualURL, "first")
	db.MustExec(t, `insert into %s.checkpoints (subscriber_id, group_id, topic, topic_id, partition, saved_at, restored_at)
		values ('retired', 'g', 't', '', 0, now() - interval '40 days 2 hours', now() - interval '41 days')`)
	runWholeApp(t, db, unusualURL, "second") // a restart reads what the first run has recorded, and a Kafka consumer's checkpoint

	for _, line := range []string{
		"check", "status", "status --workers", "trace first-payment", "message show first-bad", "message show first-payment",
		"failures groups", "failures list", "failures export", "failures list --body ö", "history", "outbox status",
		"outbox waiting", "outbox scheduled", "jobs list", "stale", "webhooks status", "requests status", "steps status",
		"steps orphans", "steps show first-payment", "rewinds list", "retention status",
	} {
		assert.Equal(t, outputOn(t, usualURL, line), outputOn(t, unusualURL, line), line)
	}

	s := &shell{t: t, env: map[string]string{"DATABASE_URL": unusualURL}}
	s.requireOutput(0, "message show first-bad --body", badBody)
	s.run(0, "pause billing --reason test")
	s.run(0, "resume billing")
	s.run(0, "failures discard first-bad --note test")
	s.run(0, "failures restore first-bad")
	s.run(0, "failures retry second-bad")
	s.run(0, "outbox cancel first-reminder --note test")
	db.MustExec(t, "update %s.processed_messages set processed_at = now() - interval '31 days' where message_id = 'first-payment'")
	s.run(0, "retention run --yes")
	require.Equal(t, 0, db.Int(t, "select count(*) from %s.processed_messages where message_id = 'first-payment'"))
	require.Equal(t, 1, db.Int(t, "select count(*) from %s.processed_messages where message_id = 'second-payment'"))
}

// elapsed matches what changes between two runs of a command.
var elapsed = regexp.MustCompile(`\b\d[\d.hm]*(ms|s|m)\b|\d\d:\d\d:\d\d|just now|\s+`)

// outputOn returns the output of a command without its ages.
func outputOn(t *testing.T, url, line string) string {
	var out strings.Builder
	env := map[string]string{"DATABASE_URL": url}
	code := run(t.Context(), process{strings.NewReader(""), &out, &out, func(name string) string { return env[name] }}, strings.Fields(line))
	assert.Contains(t, []int{exitOK, exitFindings}, code, "%s: %s", line, &out)
	return strings.Join(strings.Fields(elapsed.ReplaceAllString(out.String(), " ")), " ")
}

const badBody = `{"path": "C:\\größe"}`

// runWholeApp uses each feature once, with IDs that begin with name, and requires that nothing is logged as an error.
func runWholeApp(t *testing.T, db *pgtest.DB, url, name string) {
	var logged strings.Builder
	app, err := ackafter.Open(t.Context(), ackafter.Config{
		DatabaseURL:        url,
		Keep:               30 * 24 * time.Hour,
		Timeline:           true,
		SkipSignalHandling: true,
		Logger:             slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	require.NoError(t, err)
	defer app.Close()
	record := func(ctx context.Context, tx pgx.Tx, id string) error {
		_, err := tx.Exec(ctx, "insert into effects values ($1)", id)
		return err
	}
	book := consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error { return record(ctx, tx, m.ID) })
	pay := consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if m.Type == "bad" {
			return consumer.Permanent(errors.New("unknown path"))
		}
		_, err := steps.Do(ctx, app.Steps().FromContext(ctx), "charge", func(context.Context, string) (int, error) { return 1, nil })
		if err != nil || m.Attempt == 1 {
			return errors.Join(err, errors.New("not yet"))
		}
		return outbox.Write(ctx, tx,
			outbox.Event{ID: name + "-event", Topic: "paid"},
			outbox.Event{ID: name + "-command", Topic: "mail", Destination: "commands", NotBefore: time.Now().Add(time.Millisecond)},
			outbox.Event{ID: name + "-reminder", Topic: "mail", Destination: "commands", NotBefore: time.Now().Add(48 * time.Hour)})
	})
	payments, events := memory.New(), memory.New()
	app.Consume(ackafter.Consumer{Name: "billing", Source: payments, Handler: pay, Configure: func(c *consumer.Config[pgx.Tx]) {
		c.Attempts = 1
		c.RetryLater = []time.Duration{time.Millisecond}
	}})
	app.Publish(memory.NewPublisher(events))
	app.Consume(ackafter.Consumer{Name: "ledger", Source: events, Handler: book})
	app.Consume(ackafter.Consumer{Name: "mail", Source: app.Local("commands"), Handler: book})
	app.Every(ackafter.Periodic{Name: "sweep", Consumer: "jobs", Interval: time.Second, CatchUp: time.Hour,
		Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, _ *consumer.Message) error { return record(ctx, tx, name+"-tick") })})
	endpoint, err := app.Webhook(webhook.Config{Name: "provider", Verifier: webhook.VerifierFunc(func(*http.Request, []byte) (webhook.Delivery, error) {
		return webhook.Delivery{ID: name + "-webhook"}, nil
	})})
	require.NoError(t, err)
	app.Consume(ackafter.Consumer{Name: "hooks", Source: endpoint, Handler: book})
	keys, err := app.Keys(idempotency.Config{Tenant: func(*http.Request) string { return "tenant" }})
	require.NoError(t, err)
	route := keys.Handle("pay", func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		assert.NoError(t, record(r.Context(), tx, name+"-request"))
		_, _ = w.Write([]byte(badBody))
	})

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer func() {
		stop()
		running.Wait()
		t.Log(logged.String()) // shown after a failure
	}()
	running.Go(func() { assert.NoError(t, app.Run(ctx)) })
	for range 2 {
		payments.Publish(
			&consumer.Message{ID: name + "-payment", Key: []byte(name), Time: time.Now()},
			&consumer.Message{ID: name + "-bad", Type: "bad", Key: []byte(name + "\xff"), Body: []byte(badBody), Time: time.Now()})
		require.Equal(t, http.StatusOK, post(t, endpoint, name).Code)
		require.Equal(t, badBody, post(t, route, name).Body.String())
	}
	poll.Equal(t, "an event, a command, a tick, a webhook and a request have taken effect", 5, func() int {
		return db.Int(t, "select count(distinct id) from public.effects where starts_with(id, $1)", name)
	})
	stop()
	running.Wait()
	require.Equal(t, 4, db.Int(t, "select count(*) from public.effects where starts_with(id, $1) and strpos(id, 'tick') = 0", name))
	require.NotRegexp(t, "level=ERROR.*\n(?s:.*)level=ERROR|SQLSTATE|scan|pars", logged.String(), "only the bad message is an error")
}

func post(t *testing.T, h http.Handler, key string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", strings.NewReader("{}"))
	r.Header.Set("Idempotency-Key", key+"-0123456789abcdef")
	response := httptest.NewRecorder()
	h.ServeHTTP(response, r)
	return response
}
