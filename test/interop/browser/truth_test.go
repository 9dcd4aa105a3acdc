package browser

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/steps"
)

// The cases in this file check that a page says what is true now. TestBrowserBesideATerminal runs them.

// confirmBulk presses the button of a confirmation, with a reason if the form asks for one.
func (b *tab) confirmBulk(button string) {
	if b.MustHas("[name=note]") {
		b.MustElement("[name=note]").MustInput("obsolete")
	}
	b.follow(button)
}

func replacedMessage(t *testing.T, b terminal) {
	for route, button := range map[string]string{"discard-all": "Discard 1", "retry-all": "Retry 1"} {
		b.MustExec(t, "delete from %s.failed_messages; delete from %s.processed_messages")
		b.Fill("billing", 2, "timeout", "declined")
		b.open(b.home + "/" + route + "?error=timeout")
		b.MustExec(t, "delete from %s.failed_messages where error = 'timeout'; update %s.failed_messages set error = 'timeout', last_failed_at = now()")
		b.confirmBulk(button)
		b.requireText("h1", "out of date")
		require.Equal(t, 1, b.Int(t, "select count(*) from %s.failed_messages where next_attempt_at is null"))
		b.follow("Back")
		b.confirmBulk(button)
		b.requireText("[role=status]", ": 1.")
	}
}

func resumeOfRetired(t *testing.T, b terminal) {
	b.MustExec(t, liveWorker+";"+overdueExpiry+`; update %s.workers set seen_at = now() - interval '1 min';
insert into %s.processed_messages (subscriber_id, message_id, processed_at) values ('billing', 'earlier', now() - interval '1 h')`)
	b.ackafter("pause billing --reason migration")
	b.open(b.home + "/retire?subscriber=billing")
	warning := b.MustElement("main").MustText()
	retired := b.ackafter("retire billing")

	b.open(b.home + "/resume?subscriber=billing")
	b.follow("Resume now")
	b.requireNoText("main", "privileges")
	b.requireText("main", "An operator has retired it")
	require.Contains(t, warning, "1 timer still waits")
	require.Contains(t, retired, "1 timer still waits")
}

func followStep(t *testing.T, b terminal) {
	payouts := memory.New()
	b.runApp(func(app *ackafter.App) {
		store := app.Steps()
		timeOut := func(context.Context, string) (string, error) { return "", errors.New("timeout") }
		pay := func(ctx context.Context, _ pgx.Tx, _ *consumer.Message) error {
			_, err := steps.Do(ctx, store.FromContext(ctx), "transfer", timeOut, steps.WithoutKeys())
			return err
		}
		app.Consume(ackafter.Consumer{Name: "payouts", Source: payouts, Handler: consumer.HandlerFunc[pgx.Tx](pay)})
	})
	payouts.Publish(&consumer.Message{ID: "payout-7", Body: []byte("{}"), Time: time.Now()})
	b.await("the uncertain payouts", "%s.failed_messages where next_attempt_at is null", 1)
	b.MustExec(t, "update %s.steps set busy_until = now()")
	b.ackafter("steps resolve payout-7 --scope payouts --step transfer --no-effect")
	b.open(b.home + "/overview?refresh=off")
	b.requireNoText("#findings", "money may have moved")
	b.requireText("#findings", "Retry the message")

	b.ackafter("pause payouts --reason test") // so that the page is first shown before the attempt
	b.lookUp("payout-7")
	b.follow("Retry now")
	b.ackafter("resume payouts")
	b.MustElementR("#outcome", "Failed again")
	b.requireText("#actions", "Retry, once the step is resolved")
}

func wholeHistory(t *testing.T, b terminal) {
	b.stopAtStep("pay-7", "order-7")
	b.stopAtStep("pay-70", "order-70")
	b.ackafter("steps resolve pay-7 --scope billing --step charge --no-effect")
	b.open(b.home + "/messages")
	b.clickRow(0)
	b.follow("Retry selected")
	b.follow("Retry 1")
	b.lookUp("pay-7")
	b.requireText("main", "retry all by on-call")
	b.requireText("main", "resolve by ann")
	b.lookUp("pay-70")
	require.False(t, b.MustHas("#history"))
}

func listRestored(t *testing.T, b terminal) {
	b.Fill("billing", 1, "timeout")
	b.open(b.home + "/discard-all?error=timeout")
	b.confirmBulk("Discard 1")
	b.follow("Review or restore them")
	b.follow("Restore these")
	b.follow("Restore 1")
	b.follow("By message")
	b.requireText("#results", "timeout")
}

func busyRow(t *testing.T, b terminal) {
	b.Fill("billing", 1, "timeout")
	worker, err := b.Begin(t.Context())
	require.NoError(t, err)
	defer worker.Rollback(t.Context())
	_, err = worker.Exec(t.Context(), b.SQL("select from %s.failed_messages for update"))
	require.NoError(t, err)
	for _, verb := range []string{"Discard", "Retry"} {
		b.open(b.home + "/messages")
		b.clickRow(0)
		b.follow(verb + " selected")
		b.confirmBulk(verb + " 1")
		require.Regexp(t, "skipped as busy.*: 1", b.MustElement("main").MustText(), verb)
	}
	require.Regexp(t, "skipped as busy.*: 1", b.ackafter("failures retry --subscriber billing --yes"))
}

func skippedTicks(t *testing.T, b terminal) {
	b.MustExec(t, liveWorker+";"+minutelyJob+`;
update %s.periodic_jobs set skipped = array(select generate_series(timestamptz '2025-01-14 06:00Z', '2025-01-14 06:09Z', '1 min'))`)
	b.open(b.home + "/overview?refresh=off")
	require.False(t, b.MustHas("#jobs .running"))
	b.requireText("#skipped", "2025-01-14 06:00:00 UTC")
	b.requireText("#skipped", "2025-01-14 06:09:00 UTC")
	b.screenshot("skipped", "light")
	b.follow("Show the timeline of reports")
	b.requireText("main", "Skipped ticks of reports: 10")
	require.Contains(t, b.paste(b.printed("jobs run")+" || test $? = 2"), "2025-01-14T06:09:00Z")
	b.paste(b.printed("jobs dismiss") + " --yes")
	b.open(b.home + "/overview?refresh=off")
	require.True(t, b.MustHas("#jobs .running"))
}

func largestGroup(t *testing.T, b terminal) {
	b.Fill("billing", 130, "there is no account #")
	b.Fill("billing", 4, "a rare error")
	b.MustExec(t, liveWorker+`; update %s.workers set report = report || '{"recent_failed": 134, "last_error": "a rare error"}' where id = 'a'`)
	b.open(b.home + "/overview?refresh=off")
	critical := b.MustElement("#findings li:has(.critical)").MustText()
	require.Contains(t, critical, "there is no account")
	require.NotContains(t, critical, "a rare error")
}

func rejectedEdit(t *testing.T, b terminal) {
	const draft = "\n{\"cents\": 5,\n\"currency\": <EUR>"
	b.SetAside("billing", operatortest.Payment("pay-1", operatortest.Broken), consumer.ReasonPermanent, "unknown currency")
	b.open(b.home + "/message?subscriber=billing&id=pay-1")
	b.edit(draft)
	b.MustElement("#edit [name=note]").MustSelectAllText().MustInput("the currency was misspelled")
	b.follow("Save and retry")
	b.requireText("h1", "Invalid input")
	b.follow("^Back")
	require.Equal(t, draft, b.MustElement("#edit textarea").MustProperty("value").Str())
	require.Equal(t, "the currency was misspelled", b.MustElement("#edit [name=note]").MustProperty("value").Str())
	require.Zero(t, b.Due())

	b.MustElement("#edit textarea").MustSelectAllText().MustInput(operatortest.Repaired)
	b.follow("Save and retry")
	b.requireText("#history", "the currency was misspelled")
}

func longIDOnAPhone(t *testing.T, b terminal) {
	b.MustSetViewport(390, 800, 1, false)
	defer b.MustSetViewport(1280, 800, 1, false)
	b.stopAtStep(strings.Repeat("0123456789", 12), "order-7")
	for _, verb := range []string{"Discard", "Retry"} {
		b.open(b.home + "/messages")
		b.clickRow(0)
		b.follow(verb + " selected")
		require.True(t, b.MustEval(`() => [...document.querySelectorAll("html, #selection")].every((e) => e.scrollWidth <= e.clientWidth)`).Bool(), verb)
	}
}
