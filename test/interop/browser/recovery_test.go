package browser

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

// terminal is the shell beside a browser. It knows the database, but not the schema.
type terminal struct {
	*tab
	cli, directory string
}

// paste requires that a command succeeds, and returns its output.
func (b terminal) paste(command string) string {
	b.t.Helper()
	cmd := exec.CommandContext(b.t.Context(), servers.RequireProgram(b.t, "sh"), "-ec", `ackafter() { "$CLI" "$@"; }; `+command)
	cmd.Dir = b.directory
	cmd.Env = append(os.Environ(), "CLI="+b.cli, "DATABASE_URL="+pgtest.URL(b.t), "ACKAFTER_SCHEMA=", "ACKAFTER_ACTOR=ann")
	output, err := cmd.CombinedOutput()
	require.NoError(b.t, err, "%s\n%s", command, output)
	return string(output)
}

// ackafter runs a command that the operator has typed.
func (b terminal) ackafter(arguments string) string {
	b.t.Helper()
	return b.paste("ackafter --schema " + b.Schema + " " + arguments)
}

// printed returns the command on the page that matches pattern.
func (b terminal) printed(pattern string) string {
	b.t.Helper()
	found, element, err := b.HasR("code, pre", pattern)
	require.NoError(b.t, err)
	require.True(b.t, found, "no command matches %q: %s", pattern, b.MustElement("main").MustText())
	return element.MustProperty("textContent").Str()
}

// Guarantee: C13, D9.
func TestBrowserBesideATerminal(t *testing.T) {
	pgtest.URL(t)
	cli := subprocess.Build(t, filepath.Join("..", "..", ".."), "./cmd/ackafter")
	page := startBrowser(t).MustPage().MustSetViewport(1280, 800, 1, false)
	for _, c := range []struct {
		name string
		run  func(*testing.T, terminal)
	}{
		{"the printed action ends a recovery", finishRecovery},
		{"held work looks held", heldWork},
		{"an open recovery is in the headline", recoveryInHeadline},
		{"printed commands work when pasted", pastedCommands},
		{"a replaced message is not changed unseen", replacedMessage},
		{"a resume leaves a consumer retired", resumeOfRetired},
		{"the pages follow a step", followStep},
		{"the history has bulk retries and resolutions", wholeHistory},
		{"a restored message is listed", listRestored},
		{"a locked row is reported as busy", busyRow},
		{"skipped ticks are listed with their commands", skippedTicks},
		{"a finding quotes the largest group", largestGroup},
		{"a rejected edit is kept", rejectedEdit},
		{"a long ID wraps in a confirmation", longIDOnAPhone},
		{"a stuck command has its name and key", stuckCommand},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, terminal{newTab(t, page), cli, t.TempDir()}) })
	}
}

const (
	// liveWorker keeps the consumer billing of the local destination orders alive, also after a declaration.
	liveWorker = `insert into %s.workers (subscriber_id, id, kind, host, pid, version, state, seen_at, report)
values ('billing', 'a', 'runner', 'shop', 7, '', 'running', now() + interval '1 h', '{"state": "running", "streams": ["ackafter.outbox/orders"]}'),
	('ackafter.outbox/orders', 'b', 'dispatcher', 'shop', 7, '', 'running', now() + interval '1 h', '{"state": "running"}')`

	overdueExpiry = `insert into %s.outbox_scheduled (not_before, shard, destination, id, aggregatetype, aggregateid, type)
values (now() - interval '2 min', 0, 'orders', 'expire-7', 'orders', 'order-7', 'expire')`

	minutelyJob = `insert into %s.periodic_jobs (subscriber_id, name, written_until, catch_up, next_tick)
values ('billing', 'reports', now() + '1 h', '1 h', now() + '2 h')`
)

// stopAtStep stores a message of billing whose call, an hour ago, has an unknown outcome.
func (b *tab) stopAtStep(id, key string) {
	b.SetAside("billing", &consumer.Message{ID: id, Key: []byte(key), Body: []byte("{}")}, consumer.ReasonPermanent, steps.ErrUncertain.Error())
	b.MustExec(b.t, `insert into %s.steps (scope, scope_id, step, state, call_key, error, revision, started_at, busy_until, origin_name, origin_id)
values ('billing', $1::text, 'charge', 'started', 'key-' || $1, 'timeout', 1, now() - interval '1 h', now() - interval '1 h', 'billing', $1)`, id)
}

func finishRecovery(t *testing.T, b terminal) {
	b.stopAtStep("pay-7", "order-7")
	b.MustExec(t, overdueExpiry+";"+liveWorker)
	b.ackafter("restored --yes")
	b.open(b.home + "/overview?refresh=off")
	b.paste(b.printed("steps --json"))
	require.Contains(t, b.paste(b.printed("steps resolve")), "Steps resolved: 1")

	b.MustExec(t, "delete from %s.failed_messages") // as the retry does
	b.stopAtStep("pay-8", "an order without timers")
	b.MustExec(t, "update %s.failed_messages set failed_at = now() - interval '1 h', last_failed_at = now() - interval '1 h'")
	b.open(b.home + "/overview?refresh=off")
	require.Contains(t, b.paste(b.printed("restored --done")), "run again")
}

func heldWork(t *testing.T, b terminal) {
	b.MustExec(t, overdueExpiry+";"+liveWorker+";"+minutelyJob)
	b.open(b.home + "/outbox")
	b.requireNoText("main", "No event waits")
	require.Regexp(t, `expire-7\s[^\n]*overdue timer`, b.MustElement("#waiting table").MustText())
	b.requireNoText("#scheduled", "expire-7")

	b.ackafter("restored --yes")
	for _, path := range []string{"/overview?refresh=off", "/outbox", "/trace?q=order-7"} {
		b.open(b.home + path)
		b.requireNoText("main", "broker is unavailable")
		require.False(t, b.MustHas("#jobs .running"))
		b.follow("^held by the recovery$")
		b.requireText("h1", "A recovery is open")
	}
	b.requireText("#held", "Job reports")
	b.screenshot("recovery", "light")
	b.follow("1 due")
	b.requireText("#waiting table", "held by the recovery")
	b.screenshot("held", "light")
	b.follow("Cancel…")
	b.requireText("h1", "Cancel the event expire-7?")
}

func recoveryInHeadline(t *testing.T, b terminal) {
	b.MustExec(t, liveWorker)
	b.ackafter("restored --yes")
	b.open(b.home + "/overview?refresh=off")
	require.Equal(t, "A recovery is open", b.MustElement("#headline").MustText())
	require.False(t, b.MustHas("#headline.ok"))
	b.follow("^recovery$")
	b.requireText("#next", "have producers resend")

	b.stopAtStep("pay-7", "order-7")
	b.open(b.home + "/overview?refresh=off")
	b.screenshot("recovery-overview", "light")
	b.follow("Show the uncertain steps")
	b.requireText("#uncertain", "pay-7")

	b.MustExec(t, "update %s.workers set seen_at = now() - interval '1 h'; update %s.processed_messages set processed_at = now() - interval '1 h'")
	b.open(b.home + "/recovery?refresh=off")
	b.follow("Show the workers")
	b.requireText("h1", "Workers")

	b.MustExec(t, `update %s.workers set seen_at = now() + interval '1 h';
insert into %s.checkpoints (subscriber_id, group_id, topic, topic_id, partition, server, compared_at) values ('billing', 'shop', 'orders', '', 0, 'old', now())`)
	b.ackafter("restored --yes")
	b.open(b.home + "/overview?refresh=off")
	b.follow("Show the rewinds")
	b.requireText("#rewinds", "Rewinds")
}

func pastedCommands(t *testing.T, b terminal) {
	b.MustExec(t, liveWorker)
	b.SetAside("billing", &consumer.Message{ID: "pay-7"}, consumer.ReasonPermanent, "the message may have run before the database was restored")
	b.ackafter("restored --yes")
	for _, path := range []string{"/overview?refresh=off", "/outbox", "/requests", "/history", "/"} {
		b.open(b.home + path)
		for _, code := range b.MustElementsX(`//code[starts-with(., "ackafter ")]`) {
			require.Contains(t, code.MustText(), "--schema "+b.Schema, path)
		}
	}
	retry := b.printed("failures retry")
	require.Contains(t, b.ackafter("status || true"), "`"+retry+"`", "the CLI prints the same command")
	b.paste(retry)
	require.Equal(t, 1, b.Due())
}

func stuckCommand(t *testing.T, b terminal) {
	orders := &command.Queue{Name: "orders", Writer: outbox.Writer{Schema: b.Schema}}
	charge := orders.Command("charge-card", func(order string) string { return order })
	timeOut := func(context.Context, string, string) error { return errors.New("timeout") }
	b.runApp(func(app *ackafter.App) { app.Handle(orders, charge.Notify(timeOut, steps.WithoutKeys())) })
	require.NoError(t, pgx.BeginFunc(t.Context(), b.Pool, func(tx pgx.Tx) error { return charge.Send(t.Context(), tx, "order-7") }))
	b.await("the stuck command", "%s.failed_messages", 1)

	for _, arguments := range []string{"steps", "failures list"} {
		require.Regexp(t, `charge-card +order-7`, b.ackafter(arguments), arguments)
	}
	require.Regexp(t, `message +orders +set aside +order-7 +\S+ +charge-card`, b.ackafter("trace order-7"))
	require.Regexp(t, `step +charge-card +outcome unknown`, b.ackafter("trace order-7"))
	b.open(b.home + "/requests")
	require.Regexp(t, `charge-card\s+order-7`, b.MustElement("#uncertain table").MustText())
	b.screenshot("stuck-command", "light")
	b.open(b.home + "/messages")
	require.Regexp(t, `order-7\s+orders\s+charge-card`, b.MustElement("#results table").MustText())
	b.clickRow(0)
	b.follow("Discard selected")
	b.requireText("#selection", "charge-card · key order-7")
}
