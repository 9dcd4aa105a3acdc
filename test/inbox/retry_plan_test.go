package inbox_test

import (
	"context"
	"crypto/rand"
	"math"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/stubinbox"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// planFixture retries on one connection, in a table whose statistics change only when the test says so.
// It has its own database, because a new or renamed schema discards every cached plan of its database.
type planFixture struct {
	*recoveryFixture
	oneConnection *inbox.Inbox
	rowsRead      int // from failed_messages, up to the latest handler
	otherScans    int // of its indexes other than those by ID and by key, up to the latest handler
}

const planBacklog = 1000

func newPlanFixture(t *testing.T) *planFixture {
	t.Parallel()
	db := pgtest.On(t, exampletest.Database(t, pgtest.URL(t)))
	b := &planFixture{recoveryFixture: &recoveryFixture{runnerFixture: runnerOn(fixtureOn(t, db, inbox.Config{}))}}
	b.MustExec(t, "alter table %s.failed_messages set (autovacuum_enabled = false)")
	pool := b.Pool.Config()
	pool.MaxConns = 1
	b.oneConnection = b.inboxOn(pool, inbox.Config{})
	return b
}

// retry takes up to maxBatch messages, and none in advance.
func (b *planFixture) retry(poller stubinbox.Poller, maxBatch int) stubinbox.Result {
	limits := inboxlink.Limits{MaxBatch: maxBatch, More: func() bool { return false }}
	res := b.oneConnection.RetrySession("billing", poller).Retry(b.t.Context(), limits,
		func(ctx context.Context, tx pgx.Tx, _ []consumer.Failure) error {
			// The first view has what this connection has not yet reported to the second.
			return tx.QueryRow(ctx, `select own.seq_tup_read + own.idx_tup_fetch + reported.seq_tup_read + reported.idx_tup_fetch,
					(select sum(pg_stat_get_xact_numscans(indexrelid) + idx_scan) from pg_stat_user_indexes i
						where i.relid = own.relid and indexrelname not in ('failed_messages_pkey', 'failed_messages_order'))
				from pg_stat_xact_user_tables own join pg_stat_user_tables reported using (relid)
				where relid = $1::text::regclass`, b.Table("failed_messages")).Scan(&b.rowsRead, &b.otherScans)
		},
		func(*consumer.Failure, error, func() error) inboxlink.Disposition { return inboxlink.Undone })
	require.NoError(b.t, res.Err)
	return res
}

// retryUntilBacklog retries messages until the inbox takes them without a lease.
func (b *planFixture) retryUntilBacklog(poller stubinbox.Poller, maxBatch int) {
	for {
		res := b.retry(poller, maxBatch)
		require.NotEmpty(b.t, res.Batch)
		if res.FromBacklog {
			return
		}
	}
}

// An idle runner polls an empty table, for which the server's cheapest plan takes quadratic time.
func TestRetryDoesNotReuseThePlanOfAnEmptyTable(t *testing.T) {
	b := newPlanFixture(t)
	b.MustExec(t, "vacuum analyze %s.failed_messages")
	for range 10 { // the server considers a generic plan after five executions
		require.Empty(t, b.retry(stubinbox.Poller{}, 0).Batch)
	}

	b.store(planBacklog, planBacklog/2)
	require.NotEmpty(t, b.retry(stubinbox.Poller{}, 0).Batch)
	require.Less(t, b.rowsRead, 30*planBacklog)
}

// After a bulk retry, the statistics still say that no message is due.
func TestBulkRetryDoesNotScanAllDueMessagesForEachKey(t *testing.T) {
	b := newPlanFixture(t)
	b.store(planBacklog, planBacklog)
	b.MustExec(t, "update %s.failed_messages set next_attempt_at = null")
	b.MustExec(t, "vacuum analyze %s.failed_messages")
	b.MustExec(t, "update %s.failed_messages set next_attempt_at = now()")

	b.retryUntilBacklog(runnerPoller(), 1)
	require.Less(t, b.rowsRead, 30*planBacklog)
}

// After a drain, the statistics say that the table's pages hold no rows. Every index then looks equally
// cheap, although most of them would pass the subscriber's whole backlog for each message or key.
func TestSecondBacklogIsNotSearchedThroughAnOperatorsIndex(t *testing.T) {
	b := newPlanFixture(t)
	b.store(planBacklog, planBacklog/2)
	b.MustExec(t, "create table %s.saved as table %s.failed_messages")
	b.MustExec(t, "delete from %s.failed_messages")
	b.MustExec(t, "vacuum (analyze, truncate false) %s.failed_messages")
	b.MustExec(t, "insert into %s.failed_messages overriding system value table %s.saved")

	poller := runnerPoller()
	poller.KeepOrder = true
	b.retryUntilBacklog(poller, 100)
	before := b.otherScans
	for range 3 {
		require.Len(t, b.retry(poller, 100).Batch, 100)
	}
	require.Less(t, b.otherScans-before, 30)
}

// pagesRead returns the pages of failed_messages and its indexes that the one connection has read.
func (b *planFixture) pagesRead() (pages int) {
	_, err := b.oneConnection.Process(b.ctx, "reader", []*consumer.Message{{ID: rand.Text()}}, func(ctx context.Context, tx pgx.Tx, _ []*consumer.Message) error {
		return tx.QueryRow(ctx, `select sum(pg_stat_get_xact_blocks_fetched(oid) + pg_stat_get_blocks_fetched(oid))
			from (select $1::text::regclass::oid union select indexrelid from pg_index where indrelid = $1::text::regclass) r (oid)`,
			b.Table("failed_messages")).Scan(&pages)
	})
	require.NoError(b.t, err)
	return pages
}

// fewestPages returns the pages of the cheapest of several calls, because any one may include a sweep.
func (b *planFixture) fewestPages(call func()) int {
	fewest := math.MaxInt
	for range 3 {
		before := b.pagesRead()
		call()
		fewest = min(fewest, b.pagesRead()-before)
	}
	return fewest
}

func TestIdlePollPassesNoDeadRows(t *testing.T) {
	b := newPlanFixture(t)
	b.store(planBacklog, planBacklog)
	b.MustExec(t, "alter table %s.failed_messages alter next_attempt_at type timestamptz using now() - interval '1 hour'") // leaves no dead rows
	backup, err := b.BeginTx(b.ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	require.NoError(t, err)
	defer func() { require.NoError(t, backup.Rollback(b.ctx)) }()
	_, err = backup.Exec(b.ctx, "select 1")
	require.NoError(t, err)
	b.MustExec(t, "delete from %s.failed_messages")

	// The planner reads a page of each empty index. Passing the dead rows takes about 100.
	require.Less(t, b.fewestPages(func() { require.Empty(t, b.retry(runnerPoller(), 0).Batch) }), 20)
}

// The server keeps the plan that it chose for the empty table.
func TestIdlePollReadsFewPagesOfASuddenBacklog(t *testing.T) {
	b := newPlanFixture(t)
	b.MustExec(t, "vacuum analyze %s.failed_messages")
	poll := func() { require.Empty(t, b.retry(runnerPoller(), 0).Batch) }
	for range 10 { // the server considers a generic plan after five executions
		poll()
	}

	b.store(5*planBacklog, 1)
	b.MustExec(t, "update %s.failed_messages set next_attempt_at = null where message_id = '0'")
	require.Less(t, b.fewestPages(poll), 20)
}

// A failed retry finds its row several times, whatever the statistics say.
func TestSingleRetryReadsFewPages(t *testing.T) {
	t.Parallel()
	for name, pages := range map[string]int{"small table": 1, "empty pages": 500} {
		t.Run(name, func(t *testing.T) {
			b := newPlanFixture(t)
			b.store(20*planBacklog, 20*planBacklog)
			b.MustExec(t, "create table %s.saved as table %s.failed_messages")
			fail := func() {
				_, err := stubinbox.RetryOne(b.ctx, b.oneConnection, "billing", func(context.Context, pgx.Tx, consumer.Failure) error { return errHandler },
					func(*consumer.Failure, error, func() error) inboxlink.Disposition { return inboxlink.Rewritten })
				require.ErrorIs(t, err, errHandler)
			}
			// What a vacuum leaves depends on the snapshots of other tests, so the test sets the statistics.
			b.MustExec(t, "truncate %s.failed_messages")
			b.MustExec(t, "insert into %s.failed_messages overriding system value select * from %s.saved where message_id = '0'")
			b.MustExec(t, "analyze %s.failed_messages")
			b.MustExec(t, "update pg_class set relpages = $1 where oid = '%s.failed_messages'::regclass", pages)
			for range 10 {
				fail()
			}
			b.MustExec(t, "insert into %s.failed_messages overriding system value select * from %s.saved where message_id <> '0'")
			require.Less(t, b.fewestPages(fail), 150)
		})
	}
}

func TestRetryThroughAView(t *testing.T) {
	b := newRecoveryFixture(t, 10)
	b.store(20, 2)
	b.MustExec(t, "alter table %s.failed_messages rename to stored")
	b.MustExec(t, "create view %s.failed_messages as table %s.stored")
	b.start()
	b.requireInOrder(20)
}

// runnerPoller returns the Poller of a runner, for which the inbox also counts the messages that wait.
func runnerPoller() stubinbox.Poller { return stubinbox.Poller{OnCount: func(int64) {}} }
