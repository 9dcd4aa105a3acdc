package command_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/steps"
)

var errUnavailable = errors.New("503")

// withKeys returns the options of a provider that has idempotency keys.
func withKeys(more ...steps.Option) []steps.Option {
	return append([]steps.Option{steps.KeyLifetime(24 * time.Hour)}, more...)
}

// journal is a table to which each function of a call adds a row.
type journal struct {
	t  *testing.T
	db *pgtest.DB
}

func newJournal(t *testing.T, db *pgtest.DB) journal {
	db.MustExec(t, db.SQL(`create table %s.journal (what text)`))
	return journal{t, db}
}

func (j journal) add(ctx context.Context, tx pgx.Tx, what string) error {
	return inbox.ExecOne(ctx, tx, j.db.SQL(`insert into %s.journal values ($1)`), what)
}

// rows counts the rows of a table of the schema, which a condition may follow.
func (j journal) rows(from string) int {
	return j.db.Int(j.t, j.db.SQL(`select count(*) from %s.`)+from)
}

func entries(what string) string { return "journal where what = '" + what + "'" }

func (j journal) count(what string) int { return j.rows(entries(what)) }

func (j journal) await(from string, want int) {
	j.t.Helper()
	poll.Equal(j.t, from, want, func() int { return j.rows(from) })
}

// awaitsOperator selects the stored messages that have no retry left.
const awaitsOperator = "failed_messages where next_attempt_at is null"

// call returns a payment whose Prepare draws a random card, and decides against an amount of zero.
func (j journal) call(do func(context.Context, string, payment) (string, error)) command.Call[payment, string] {
	return command.Call[payment, string]{
		Step:    "charge",
		Options: withKeys(),
		Prepare: func(ctx context.Context, tx pgx.Tx, p *payment) (bool, error) {
			p.Card = rand.Text()
			return p.Cents > 0, j.add(ctx, tx, "prepared")
		},
		Do:   do,
		Book: func(ctx context.Context, tx pgx.Tx, _ payment, _ string) error { return j.add(ctx, tx, "booked") },
		Refused: func(ctx context.Context, tx pgx.Tx, _ payment, err error) error {
			if errors.Is(err, command.ErrGivenUp) {
				return j.add(ctx, tx, "given up")
			}
			return j.add(ctx, tx, "refused")
		},
	}
}

func succeeds(context.Context, string, payment) (string, error) { return "ch", nil }

func order(id string, cents int) *consumer.Message {
	return &consumer.Message{ID: id, Key: []byte(id), Time: time.Now(), Body: fmt.Appendf(nil, `{"Order": %q, "Cents": %d}`, id, cents)}
}

// retryQuickly gives a consumer three attempts, of which the last is delayed.
func retryQuickly(c *consumer.Config[pgx.Tx]) {
	c.Attempts = 2
	c.RetryLater = []time.Duration{10 * time.Millisecond}
	c.Retry = consumer.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	c.RetryPoll = 20 * time.Millisecond
}

// consume runs handler for ms, which come from a broker.
func consume(t *testing.T, app *ackafter.App, workers int, handler consumer.Handler[pgx.Tx], ms ...*consumer.Message) (stop func()) {
	source := memory.New()
	source.Publish(ms...)
	app.Consume(ackafter.Consumer{Name: "billing", Source: source, Handler: handler, Workers: workers, Configure: retryQuickly})
	return startUntil(t, app)
}

// work commits one attempt at m, and returns its error.
func work(t *testing.T, app *ackafter.App, handler consumer.Handler[pgx.Tx], m *consumer.Message) (err error) {
	t.Helper()
	inTx(t, app, func(tx pgx.Tx) error {
		err = consumertest.Work(t.Context(), t, tx, handler, m)
		return nil
	})
	return err
}

func validate(handler consumer.Handler[pgx.Tx]) error { return handler.(consumer.Validator).Validate() }
