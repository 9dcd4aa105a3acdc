package equivalence

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/operation"
)

// Each account begins with a balance of 100.
const tablesSQL = `create table accounts (id int primary key, balance bigint not null default 100 check (balance >= 0));
create table journal (payment text, entry text);
insert into accounts (id) select generate_series(0, 3);`

// resultSQL lists what the handlers have changed. Events are numbered within their key, whose order is promised.
const resultSQL = `select format('account %s has %s', id, balance) from accounts where balance <> 100
union all select format('journal %s %s', payment, entry) from journal
union all select format('event %s of %s: %s %s', row_number() over (partition by aggregateid order by seq), aggregateid, type, id)
	from outbox where destination <> 'billing'
union all select format('timer %s', id) from outbox_scheduled
union all select format('set aside %s as %s', message_id, reason) from failed_messages`

// unsettledSQL counts the payments that have not arrived, and the keys whose first stored message can still run.
const unsettledSQL = `select $1 - (select count(*) from %s.processed_messages) + (select count(*) from (
	select distinct on (message_key) next_attempt_at, reason from %s.failed_messages order by message_key, sequence) head
	where next_attempt_at is not null or reason = 'behind')`

// leftToRetry is the error with which a mode stores a payment.
const leftToRetry = "left to a delayed retry"

// retryStoredSQL makes those payments due, the lower accounts first.
const retryStoredSQL = `update %s.failed_messages set next_attempt_at = now() - interval '1 ms' * (9 - left(message_id, 1)::int)
where strpos(error, '` + leftToRetry + `') > 0`

// result is what a run leaves behind.
type result struct {
	lines            []string // sorted
	setAside, errors []string // the IDs and the errors in failed_messages
	largestBatch     int
	retried          int   // messages that took effect in a delayed retry
	loneAttempts     []int // Message.Attempt in each call of the case's handler for lonePayment
}

// trial is one run of a case in one mode.
type trial struct {
	Case
	mode    mode
	db      *pgtest.DB
	outside Outside
	fees    feeHolder
	storing atomic.Bool // the handler sets aside the messages that the mode leaves to a delayed retry
	// beforeHandle, if set, runs at the start of each handler. It changes only while no app is running.
	beforeHandle func(context.Context, Payment)

	mu     sync.Mutex
	result result
}

func run(t *testing.T, c Case, m mode) result {
	tr := &trial{Case: c, mode: m, db: pgtest.New(t)}
	tr.fees = feeHolder{t: t, db: tr.db}
	app := tr.open(t)
	defer app.Close()
	_, err := app.Pool().Exec(t.Context(), tablesSQL+c.Tables)
	require.NoError(t, err)
	tr.outside.App = app
	tr.outside.Channel = tr.db.Schema
	tr.outside.releaseFees = tr.fees.release
	tr.holdFees()
	defer tr.fees.release()
	collectNotifications := tr.listen(t)
	tr.storing.Store(m.retries() > 0)
	tr.consume(app, m.source.backlog(t, app))

	stop := start(t, app)
	defer stop()
	tr.awaitSettled(t)
	tr.storing.Store(false)
	switch m.source {
	case delayedRetries:
		tr.db.MustExec(t, retryStoredSQL)
		tr.awaitSettled(t)
	case sharedRetries:
		stop()
		app = tr.open(t)
		defer app.Close()
		stop = tr.drainWithTwoReplicas(t, app)
		defer stop()
	}
	tr.fees.release()
	lines := query(t, app.Pool(), resultSQL)
	if c.Rows != "" {
		lines = append(lines, query(t, app.Pool(), c.Rows)...)
	}
	setAside := query(t, app.Pool(), `select message_id from failed_messages order by message_id`)
	failures := query(t, app.Pool(), `select error from failed_messages order by message_id`)
	stop() // the functions of inbox.AfterCommit have then run
	collectNotifications()

	tr.result.lines = slices.Sorted(slices.Values(slices.Concat(lines, tr.outside.recorded())))
	tr.result.setAside = setAside
	tr.result.errors = failures
	return tr.result
}

func (tr *trial) open(t *testing.T) *ackafter.App {
	app, err := ackafter.Open(t.Context(), ackafter.Config{
		DatabaseURL:        pgtest.URL(t),
		ConfigurePool:      func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["search_path"] = tr.db.Schema },
		Schema:             tr.db.Schema,
		SkipMigrations:     true,
		Keep:               30 * 24 * time.Hour,
		SkipSignalHandling: true,
		Inbox:              inbox.Config{Isolation: tr.Isolation},
		Logger:             slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	return app
}

func (tr *trial) consume(app *ackafter.App, source consumer.Source) {
	app.Consume(ackafter.Consumer{
		Name:      "billing",
		Source:    source,
		Handler:   consumer.HandlerFunc[pgx.Tx](tr.handle),
		Workers:   tr.mode.workers,
		MaxBatch:  tr.mode.maxBatch,
		Configure: tr.configure,
	})
}

// configure shortens the delays. A message that fails gets two attempts at once, and one from failed_messages.
func (tr *trial) configure(c *consumer.Config[pgx.Tx]) {
	c.Attempts = 2
	c.Retry = consumer.Backoff{Min: time.Millisecond, Max: 20 * time.Millisecond}
	c.RetryLater = []time.Duration{time.Millisecond}
	c.RetryPoll = 20 * time.Millisecond
	c.Observer.Begin = tr.observeBatch
	c.Observer.Settled = tr.observeSettlements
	if tr.Bulk {
		c.Handler = nil
		c.Batch = consumer.BatchHandlerFunc[pgx.Tx](tr.handleBatch)
		c.RepeatKeys = true
	}
}

func (tr *trial) handle(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	p := paymentOf(m.Body)
	if tr.storing.Load() && tr.mode.stores(p) {
		return consumer.Permanent(errors.New(leftToRetry))
	}
	if p == lonePayment {
		tr.mu.Lock()
		tr.result.loneAttempts = append(tr.result.loneAttempts, m.Attempt)
		tr.mu.Unlock()
	}
	if tr.beforeHandle != nil {
		tr.beforeHandle(ctx, p)
	}
	return tr.Handle(ctx, Call{Payment: p, Tx: tx, Message: m, Outside: &tr.outside})
}

func (tr *trial) handleBatch(ctx context.Context, tx pgx.Tx, ms []*consumer.Message) error {
	for _, m := range ms {
		if err := tr.handle(operation.WithMessage(ctx, m), tx, m); err != nil {
			return err
		}
	}
	return nil
}

func (tr *trial) observeBatch(ctx context.Context, ms []*consumer.Message) (context.Context, func(consumer.Outcome)) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if !tr.storing.Load() {
		tr.result.largestBatch = max(tr.result.largestBatch, len(ms))
	}
	return ctx, func(consumer.Outcome) {}
}

func (tr *trial) observeSettlements(_ context.Context, settlements []consumer.Settlement) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, s := range settlements {
		if s.Retried {
			tr.result.retried++
		}
	}
}

func (tr *trial) awaitSettled(t *testing.T) {
	poll.Equal(t, "each payment is processed or set aside permanently", 0, func() int { return tr.db.Int(t, unsettledSQL, payments) })
}

// holdFees locks the row of FeeAccount if the case asks for that.
func (tr *trial) holdFees() {
	if tr.BusyFees {
		tr.fees.hold()
	}
}

// listen returns a function that records the notifications since this call, if the case asks for them.
func (tr *trial) listen(t *testing.T) (collect func()) {
	if !tr.Listens {
		return func() {}
	}
	conn, err := pgx.Connect(t.Context(), pgtest.URL(t))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	_, err = conn.Exec(t.Context(), "listen "+tr.outside.Channel)
	require.NoError(t, err)
	return func() {
		const last = "no more"
		tr.db.MustExec(t, `select pg_notify($1, $2)`, tr.outside.Channel, last)
		ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
		defer cancel()
		for {
			n, err := conn.WaitForNotification(ctx)
			require.NoError(t, err)
			if n.Payload == last {
				return
			}
			tr.outside.Record("notification %s", n.Payload)
		}
	}
}

// start runs app until stop is called. stop may be called repeatedly.
func start(t *testing.T, app *ackafter.App) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(t, app.Run(ctx)) })
	return func() {
		cancel()
		running.Wait()
	}
}

// query returns nil for no rows.
func query(t *testing.T, pool *pgxpool.Pool, sql string) []string {
	rows, _ := pool.Query(t.Context(), sql) // rows holds the error
	lines, err := pgx.AppendRows([]string(nil), rows, pgx.RowTo[string])
	require.NoError(t, err)
	return lines
}
