package main

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/webhook"
)

// notes returns the standard error of a command that succeeds.
func (s *shell) notes(line string) string {
	s.t.Helper()
	var stderr strings.Builder
	require.Zero(s.t, run(s.t.Context(), process{nil, io.Discard, &stderr, s.getenv}, strings.Fields(line)), &stderr)
	return stderr.String()
}

// runAppOnce leaves the heartbeats of two crashed workers: mailer, which has read the local destination emails,
// and payments, which has read the webhook source stripe.
func (s *shell) runAppOnce() {
	app, err := ackafter.Open(s.t.Context(), ackafter.Config{
		DatabaseURL: pgtest.URL(s.t),
		Schema:      s.Schema,
		Keep:        30 * 24 * time.Hour,
		Logger:      slog.New(slog.DiscardHandler),
	})
	require.NoError(s.t, err)
	defer app.Close()
	endpoint, err := app.Webhook(webhook.Config{Name: "stripe"})
	require.NoError(s.t, err)
	handler := consumer.HandlerFunc[pgx.Tx](func(context.Context, pgx.Tx, *consumer.Message) error { return nil })
	app.Consume(ackafter.Consumer{Name: "mailer", Source: app.Local("emails"), Handler: handler})
	app.Consume(ackafter.Consumer{Name: "payments", Source: endpoint, Handler: handler})

	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- app.Run(ctx) }()
	require.Eventually(s.t, func() bool {
		return s.Int(s.t, `select count(*) from %s.workers
where subscriber_id = 'ackafter.outbox/emails' or report -> 'subscriptions' is not null`) == 3
	}, time.Minute, 20*time.Millisecond)
	s.MustExec(s.t, "create table %s.while_running as table %s.workers")
	cancel()
	require.NoError(s.t, <-ended)
	s.MustExec(s.t, `update %s.workers w set report = r.report, seen_at = now() - interval '10 min'
from %s.while_running r where (r.subscriber_id, r.id) = (w.subscriber_id, w.id)`)
}

func TestEveryCommandAcceptsTheNamesOfTheStatus(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.runAppOnce()
	for _, subscriber := range []string{"mailer", "payments", "ackafter.outbox", "ackafter.outbox/partners"} {
		s.SetAside(subscriber, operatortest.Payment("m1", "{}"), consumer.ReasonPermanent, "rejected")
	}
	s.stdin = "{}"
	for _, c := range []struct{ name, failed, paused string }{
		{"mailer", "mailer", "mailer"},
		{"outbox", "ackafter.outbox", "ackafter.outbox"},
		{"outbox/partners", "ackafter.outbox/partners", "ackafter.outbox/partners"},
		{"ackafter.outbox/partners", "ackafter.outbox/partners", "ackafter.outbox/partners"},
		{"outbox/emails", "mailer", "ackafter.outbox/emails"},
		{"webhooks/stripe", "payments", "payments"},
		{"stripe", "payments", "payments"},
	} {
		flag := " --subscriber " + c.name
		for _, read := range []string{"failures", "failures list", "failures export", "message m1"} {
			require.Regexp(t, `"subscriber": ?"`+c.failed+`"`, s.run(0, read+flag+" --json"), c.name)
		}
		require.NotContains(t, s.notes("failures"+flag), "Unknown")
		for _, retry := range []string{"retry --yes", "retry m1", "edit m1 --file -"} {
			s.MustExec(t, "update %s.failed_messages set next_attempt_at = null")
			s.run(0, "failures "+retry+flag)
			require.Equal(t, 1, s.Due(), retry+flag)
			require.Equal(t, 1, s.Int(t, "select count(next_attempt_at) from %s.failed_messages where subscriber_id = $1", c.failed), retry+flag)
		}
		s.requireOutput(0, "failures discard --note test --yes"+flag, "discarded: 1")
		s.requireOutput(0, "failures restore --yes"+flag, "restored: 1")
		s.requireOutput(0, "pause --reason test --json "+c.name, `"`+c.paused+`"`)
		s.requireOutput(0, "resume --json "+c.name, `"`+c.paused+`"`)
	}
	s.requireOutput(0, "retire webhooks/stripe", "payments is retired")
	for _, name := range []string{"partners", "outbox/partners", "ackafter.outbox/partners"} {
		s.requireOutput(0, "pause --reason test --destination "+name, "outbox/partners is paused")
	}
	s.requireOutput(1, "pause --reason test --destination mailer", "unknown subscriber or destination")
	for _, command := range []string{"failures retry", "message", "trace"} {
		s.requireOutput(1, command+" outbox/partners", "is not an ID, but a name")
	}
}

func TestLocalDestinationWithFailedEventsOfItsOwn(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.runAppOnce()
	s.Fill("mailer", 2, "no address")
	require.Contains(t, s.notes("failures --subscriber outbox/emails"), "is read by the subscriber mailer")

	s.Fill("ackafter.outbox/emails", 1, "too large")
	require.Contains(t, s.notes("failures --subscriber outbox/emails"), "need --subscriber mailer")
	s.requireOutput(0, "failures discard --note test --yes --subscriber outbox/emails", "discarded: 1")
	s.requireOutput(0, "failures discard --note test --yes --subscriber outbox/emails", "discarded: 0")
}

func TestSubscriberTakesPrecedenceOverADestination(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.Fill("outbox", 1, "of the subscriber")
	s.Fill("ackafter.outbox", 2, "of the destination")
	s.requireOutput(0, "failures retry --yes --subscriber outbox", "retry: 1")
	s.requireOutput(0, "pause outbox --reason test --json", `"subscriber": "outbox"`)
}

func TestUnknownNameGetsTheNearestOne(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.Fill("billing", 1, "declined")
	s.Fill("ackafter.outbox/partners", 1, "rejected")
	s.AddPending("github")
	for name, want := range map[string]string{
		"biling":          `(did you mean "billing"?)`,
		"outbox/partner":  `(did you mean "outbox/partners"?)`,
		"partners":        `(did you mean "outbox/partners"?)`,
		"webhooks/gihtub": `(did you mean "webhooks/github"?)`,
		"webhooks/github": "use the name of its consumer",
		"xyzzy":           `["billing"`,
	} {
		require.Contains(t, s.notes("failures retry --yes --subscriber "+name), want)
	}
	for _, command := range []string{"pause --reason test", "resume", "retire", "message m1 --subscriber", "rewinds skip --yes --subscriber"} {
		s.requireOutput(1, command+" biling", `(did you mean "billing"?)`)
	}
	s.requireOutput(1, "pause --reason test --destination partnres", `(did you mean "outbox/partners"?)`)
	require.Zero(t, s.Due())
}

// The whole status is expensive on a large schema. Only it reads the locked table.
func TestNameIsResolvedWithoutTheWholeStatus(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.Fill("ackafter.outbox/partners", 1, "rejected")
	lock, err := s.Begin(t.Context())
	require.NoError(t, err)
	defer func() { _ = lock.Rollback(t.Context()) }()
	_, err = lock.Exec(t.Context(), s.SQL("lock %s.api_idempotency"))
	require.NoError(t, err)
	s.requireOutput(0, "failures list --subscriber outbox/partners", "rejected")
}
