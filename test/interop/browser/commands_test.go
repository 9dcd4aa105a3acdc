package browser

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

// order is the value of a command. Its name says what becomes of it.
type order struct {
	Name  string
	Cents int
}

// queue is a service with a queue of commands, beside its operator's browser and terminal.
type queue struct {
	terminal
	charge, payout, mail, expire command.Command[order]

	recovered atomic.Bool   // the provider and the books work
	respond   chan struct{} // ends the call of the order "slow"
}

// Guarantee: D9.
func TestQueueOfCommandsInChromium(t *testing.T) {
	pgtest.URL(t)
	cli := subprocess.Build(t, filepath.Join("..", "..", ".."), "./cmd/ackafter")
	page := startBrowser(t).MustPage().MustSetViewport(1280, 800, 1, false)
	for _, c := range []struct {
		name string
		run  func(*testing.T, *queue)
	}{
		{"a command that calls or is paused says so", callingOrPaused},
		{"a retried call needs no operator", retriedCall},
		{"each outcome of a command is shown", commandOutcomes},
		{"an edit is explained, can be undone, and escapes a discard", editedCommand},
		{"a step that holds a timer is named", timerHeldByStep},
		{"a recovery has one number of uncertain steps", oneNumberOfSteps},
		{"a list resolves steps outside a recovery", listOutsideARecovery},
		{"a timeline shows an entered result without its marker", enteredResult},
		{"a cancellation is listed only under its key", cancellationOfAKey},
		{"a job with failed ticks is failing", failingJob},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, newQueue(terminal{newTab(t, page), cli, t.TempDir()})) })
	}
}

func newQueue(b terminal) *queue {
	orders := &command.Queue{Name: "orders", Writer: outbox.Writer{Schema: b.Schema}}
	key := func(o order) string { return o.Name }
	q := &queue{terminal: b, respond: make(chan struct{})}
	q.charge = orders.Command("charge-card", key)
	q.payout = orders.Command("payout", key)
	q.mail = orders.Command("mail", key)
	q.expire = orders.Command("expire", key)
	record := func(context.Context, pgx.Tx, order, error) error { return nil }
	timeOut := func(context.Context, string, order) error { return errors.New("timeout") }
	b.runApp(func(app *ackafter.App) {
		app.Handle(orders,
			q.charge.Call(command.Call[order, string]{Prepare: q.reserve, Do: q.call, Book: q.book, Refused: record,
				Options: []steps.Option{steps.KeyLifetime(24 * time.Hour)}}),
			q.mail.Call(command.Call[order, string]{Do: q.call, Book: q.book, Refused: record, GiveUpAfter: time.Hour,
				Options: []steps.Option{steps.KeyLifetime(24 * time.Hour), steps.Independent()}}),
			q.payout.Notify(timeOut, steps.WithoutKeys()),
			q.expire.Handle(func(context.Context, pgx.Tx, order) error { return nil }),
		)
	}, func(cfg *ackafter.Config) { cfg.Timeline = true })
	return q
}

func (*queue) reserve(_ context.Context, _ pgx.Tx, o *order) (bool, error) {
	o.Cents += 19
	return o.Name != "paid", nil
}

func (q *queue) call(ctx context.Context, _ string, o order) (string, error) {
	switch {
	case o.Name == "slow":
		select {
		case <-q.respond:
		case <-ctx.Done():
		}
	case o.Name == "declined":
		return "", steps.Refuse(errors.New("insufficient funds"))
	case o.Name == "failing" && !q.recovered.Load():
		return "", errors.New("status 503")
	}
	return "ch_1", nil
}

func (q *queue) book(_ context.Context, _ pgx.Tx, o order, _ string) error {
	if o.Name == "unbooked" && !q.recovered.Load() {
		return consumer.Permanent(errors.New("no such account"))
	}
	return nil
}

func (q *queue) send(c command.Command[order], name string) {
	send := func(tx pgx.Tx) error { return c.Send(q.t.Context(), tx, order{name, 100}) }
	require.NoError(q.t, pgx.BeginFunc(q.t.Context(), q.Pool, send))
}

// text returns the only value that a query selects.
func (q *queue) text(query string) (value string) {
	require.NoError(q.t, q.QueryRow(q.t.Context(), q.SQL(query)).Scan(&value))
	return value
}

// openCommand shows the page of the command with this key.
func (q *queue) openCommand(key string) {
	q.open(q.home + "/trace?q=" + key)
	q.open(q.MustElement(`.timeline a[href^="message"]`).MustProperty("href").Str())
}

func callingOrPaused(t *testing.T, q *queue) {
	q.send(q.charge, "slow")
	q.await("the call", "%s.steps where state = 'started'", 1)
	q.await("the workers", "%s.workers where state = 'running'", 2)
	q.open(q.home + "/trace?q=slow")
	q.requireText(".timeline", `making the call of its step "charge-card"`)
	q.requireNoText(".timeline", "outcome unknown")
	q.screenshot("command-calling", "light")
	close(q.respond)
	q.await("the commands", "%s.outbox", 0)

	q.ackafter("pause orders --reason 'the bank is down'")
	poll.Until(t, "the worker obeys", func() bool {
		return q.Int(t, "select count(*) from %s.workers where subscriber_id = 'orders' and report ? 'obeys'") == 1
	})
	q.send(q.charge, "later")
	for _, path := range []string{"/trace?q=later", "/outbox"} {
		q.open(q.home + path)
		require.Regexp(t, `paused by ann \S+ ago: the bank is down`, q.MustElement("main").MustText())
		q.requireNoText("main", "for a dispatcher")
	}
	q.screenshot("command-paused", "light")
}

func retriedCall(t *testing.T, q *queue) {
	q.send(q.charge, "failing")
	q.send(q.payout, "uncertain")
	q.await("the stored commands", "%s.failed_messages", 2)
	q.open(q.home + "/requests")
	q.requireText("#uncertain", "no operator needed yet")
	require.Len(t, q.MustElements("#uncertain details"), 1, "only the payout has resolutions")
	require.Equal(t, 1, q.MustElement("#uncertain td[data-label=Id]").MustEval(`() => {
		const text = document.createRange()
		text.selectNodeContents(this)
		return text.getClientRects().length
	}`).Int(), "lines of an ID")
	q.screenshot("command-steps", "light")

	q.MustExec(t, `update %s.failed_messages set failed_at = now() - interval '3 h', properties = coalesce(properties, '{}') || '{"extra_tries": 11}'
where message_key = 'failing'`)
	q.open(q.home + "/?key=failing")
	require.Regexp(t, `\d+s ago\s+3h ago`, q.MustElement("#results").MustText())
	q.openCommand("failing")
	require.Regexp(t, `retrying\s+retry in \S+ or sooner`, q.MustElement("h1").MustText())
	require.Regexp(t, `of which 11 used no retry; scheduled retries left: \d`, q.MustElement("main").MustText())
	q.requireText("#summary", "No operator is needed yet")
	q.requireText("#steps", `"Cents":119`)
	q.requireNoText("main", "steps resolve")
	q.screenshot("command-retrying", "light")

	q.recovered.Store(true)
	q.follow("Retry now")
	q.MustElementR("#outcome", "Processed")
	q.follow("Timeline")
	require.Regexp(t, `(?s)prepared.*failed.*charge-card\s+done.*processed`, q.MustElement(".timeline").MustText())
	q.screenshot("command-timeline", "light")
}

func commandOutcomes(t *testing.T, q *queue) {
	q.send(q.charge, "declined")
	q.send(q.charge, "paid")
	q.send(q.mail, "failing")
	q.await("the stored mail", "%s.failed_messages", 1)
	q.MustExec(t, "update %s.failed_messages set failed_at = now() - interval '2 h', next_attempt_at = now()")
	q.await("the unfinished commands", "(select from %s.failed_messages union all select from %s.outbox) commands", 0)
	for key, want := range map[string]string{"declined": "refused: insufficient funds", "paid": "needed no call", "failing": "given up"} {
		q.openCommand(key)
		q.requireText("#summary", want)
		require.Regexp(t, `Type\s+(charge-card|mail)\s+Key\s+`+key, q.MustElement("main").MustText())
		q.screenshot("command-"+key, "light")
		q.follow("Timeline")
		q.requireText(".timeline", strings.TrimPrefix(want, "refused: "))
	}
}

func editedCommand(t *testing.T, q *queue) {
	q.send(q.charge, "unbooked")
	q.await("the stored command", "%s.failed_messages", 1)
	q.open(q.home + "/messages")
	q.clickRow(0)
	q.follow("Discard selected")
	id := q.MustElement("#selection a").MustText()
	q.paste(`echo '{"Name":"unbooked","Cents":500}' > body.json`)
	require.Contains(t, q.ackafter("failures edit --file body.json --despite-steps "+id), "stops with a mismatch")
	q.await("the mismatch", "%s.failed_messages where next_attempt_at is null", 1)
	q.MustElement("[name=note]").MustInput("obsolete")
	q.MustElement("[name=despite-steps]").MustClick()
	q.follow("Discard 1")
	q.requireText("#left", "left out")
	require.Zero(t, q.Int(t, "select count(*) from %s.discarded_messages"))

	q.lookUp(id)
	q.requireText("#summary", "To undo the edit")
	q.requireNoText("#steps", "steps resolve") // the call was made, so it cannot get a new value
	q.screenshot("command-mismatch", "light")
	q.recovered.Store(true)
	q.MustElement("#edit summary").MustClick()
	q.MustElement("textarea").MustSelectAllText().MustInput(q.MustElement("#original pre").MustText())
	q.MustElement("#edit [name=despite-steps]").MustClick()
	q.follow("Save and retry")
	q.MustElementR("#outcome", "Processed")
}

func timerHeldByStep(t *testing.T, q *queue) {
	q.send(q.payout, "order-7")
	q.send(q.expire.At(time.Now().Add(73*time.Hour)), "order-7")
	q.await("the uncertain payout", "%s.failed_messages where next_attempt_at is null", 1)
	q.open(q.home + "/trace?q=order-7")
	q.requireText("main", "in 3d")

	q.ackafter("restored --yes")
	q.MustExec(t, "update %s.failed_messages set lost_call = true")
	q.ackafter("restored --done --anyway")
	// The timer is due for the tools, but no dispatcher can take it before it has seen the hold.
	q.ackafter("pause --destination orders --reason test")
	poll.Until(t, "the dispatcher obeys", func() bool {
		return q.Int(t, "select count(*) from %s.workers where kind = 'dispatcher' and report ? 'obeys'") == 1
	})
	q.MustExec(t, "update %s.outbox_scheduled set not_before = now() - interval '1 h'")
	for _, path := range []string{"/overview?refresh=off", "/outbox", "/trace?q=order-7"} {
		q.open(q.home + path)
		q.requireText("main", `the uncertain step "payout"`)
		q.requireNoText("main", "Add workers")
	}
	q.screenshot("command-held", "light")
}

// failPayouts sends a payout for each name, and waits until all of them need an operator. Their calls are an hour old.
func (q *queue) failPayouts(names ...string) {
	for _, name := range names {
		q.send(q.payout, name)
	}
	q.await("the uncertain payouts", "%s.failed_messages where next_attempt_at is null", len(names))
	q.MustExec(q.t, "update %s.steps set started_at = started_at - interval '1 h', busy_until = busy_until - interval '1 h'")
}

func oneNumberOfSteps(t *testing.T, q *queue) {
	q.failPayouts("order-7", "order-8", "without-timer")
	for _, name := range []string{"order-7", "order-8"} {
		q.send(q.expire.At(time.Now().Add(time.Hour)), name)
	}
	q.ackafter("restored --yes")
	poll.Until(t, "the next heartbeat", func() bool {
		q.open(q.home + "/overview?refresh=off")
		return !strings.Contains(q.MustElement("main").MustText(), "start the workers")
	})
	q.requireText("main", "uncertain steps (3)")
	q.screenshot("command-recovery", "light")
	q.paste(q.printed("steps --json"))
	require.Equal(t, 3, strings.Count(q.paste("cat *.json*"), `"call_key"`))
	require.Contains(t, q.paste(q.printed("steps resolve")), "Steps resolved: 3.")
}

func listOutsideARecovery(t *testing.T, q *queue) {
	q.failPayouts("order-7", "order-8")
	q.open(q.home + "/requests")
	require.Len(t, q.MustElements("#uncertain details"), 2)
	q.ackafter("steps --json > steps.json")
	require.Contains(t, q.ackafter("steps resolve --file steps.json --no-effect --yes"), "Steps resolved: 2.")
	q.open(q.home + "/requests")
	require.Empty(t, q.MustElements("#uncertain details"))
}

func enteredResult(t *testing.T, q *queue) {
	q.failPayouts("order-7")
	id := q.text("select message_id from %s.failed_messages")
	q.ackafter("steps resolve --scope orders --step payout --result '{}' " + id)
	require.Contains(t, q.text("select error from %s.steps"), "(strict)")
	q.open(q.home + "/trace?q=order-7")
	q.requireText(".timeline", "entered by an operator")
	q.requireNoText("main", "strict")
	q.screenshot("command-entered", "light")
}

func cancellationOfAKey(t *testing.T, q *queue) {
	q.send(q.expire.At(time.Now().Add(time.Hour)), "order-7")
	q.send(q.charge, "order-8")
	q.await("the charge", "%s.steps where step = 'charge-card' and state = 'done'", 1)
	id := q.text("select id from %s.outbox_scheduled")
	q.ackafter(`outbox cancel --note 'replaced by key "order-8"' ` + id)
	q.open(q.home + "/trace?q=order-7")
	q.requireText("main", "replaced by key")
	q.screenshot("command-canceled", "light")
	q.open(q.home + "/trace?q=order-8")
	q.requireText(".timeline", "charge-card")
	q.requireNoText("main", "replaced by key")
}

func failingJob(t *testing.T, q *queue) {
	q.MustExec(t, liveWorker+";"+minutelyJob)
	q.SetAside("billing", &consumer.Message{ID: "reports-2026-03-01T09:30:00Z", Topic: "reports"}, consumer.ReasonFailed, "timeout")
	q.MustExec(t, "update %s.failed_messages set next_attempt_at = now() + interval '1 min'")
	q.open(q.home + "/overview?refresh=off")
	q.requireText("#jobs .tag.failing", "failing")
}
