package dispatch

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func statementsOn(t *testing.T) (*pgtest.DB, statements) {
	t.Parallel()
	db := pgtest.New(t)
	return db, newStatements(Config{Pool: db.Pool, Schema: db.Schema}.withDefaults())
}

func queryText(t *testing.T, db *pgtest.DB, sql string, args ...any) (text string) {
	t.Helper()
	require.NoError(t, db.QueryRow(t.Context(), db.SQL(sql), args...).Scan(&text))
	return text
}

// After a vacuum, a new event can have the address of a published one that an operator has deleted.
func TestRemovalSparesANewerEventAtTheSameAddress(t *testing.T) {
	db, sql := statementsOn(t)
	address := queryText(t, db, `insert into %s.outbox (shard, id, aggregatetype, type) values (0, 'new', 't', '') returning ctid::text`)
	seq := db.Int(t, `select seq from %s.outbox`)
	db.MustExec(t, sql.remove, []string{address}, seq-1)
	require.Equal(t, 1, db.Int(t, `select count(*) from %s.outbox`))
	db.MustExec(t, sql.remove, []string{address}, seq)
	require.Zero(t, db.Int(t, `select count(*) from %s.outbox`))
}

// Writers choose IDs, so an unpublished event can have the ID of a published one.
func TestSlowCallLocatesOnlyTheRowThatItRead(t *testing.T) {
	db, sql := statementsOn(t)
	address := queryText(t, db, `insert into %s.outbox (shard, id, aggregatetype, type) values (0, 'e', 't', '') returning ctid::text`)
	seq := db.Int(t, `select seq from %s.outbox`)
	epoch := queryText(t, db, placeholders(Config{Pool: db.Pool, Schema: db.Schema}.withDefaults()).Replace(`select `+epochSQL))
	locate := func(seq int, epoch string) string {
		return queryText(t, db, sql.locate, 0, "", []int{seq}, []string{"e"}, epoch)
	}
	require.Equal(t, address, locate(seq, epoch))
	require.Empty(t, locate(seq-1, epoch))
	require.Empty(t, locate(seq, "before a failover"))
}

func TestSlowCallsRemoveOnlyTheirOwnRows(t *testing.T) {
	db, sql := statementsOn(t)
	db.MustExec(t, `insert into %s.outbox (shard, destination, id, aggregatetype, type)
		values (0, '', 'sent', 't', ''), (1, '', 'sent too', 't', ''), (0, '', 'replaced', 't', ''),
			(0, '', 'before a failover', 't', ''), (0, 'other', 'elsewhere', 't', ''), (0, '', 'sent', 't', '')`)
	db.MustExec(t, `insert into %s.outbox_leases (destination, shard, owner, call, lanes, expires_at)
		select destination, shard, owner, call, '{}', now()
		from (values ('', 0, 'own', 1), ('', 1, 'own', 2), ('', 0, 'own', 3), ('', 0, 'other', 1), ('other', 0, 'own', 1))
			lease (destination, shard, owner, call)`)
	epoch := queryText(t, db, placeholders(Config{Pool: db.Pool, Schema: db.Schema}.withDefaults()).Replace(`select `+epochSQL))
	db.MustExec(t, sql.removePublished, "", "own", []int{0, 1}, []int{1, 2}, []int{0, 1, 0, 0, 0}, []int{1, 2, 3, 4, 5},
		[]string{"sent", "sent too", "another", "before a failover", "elsewhere"}, []string{epoch, epoch, epoch, "earlier", epoch})
	require.Equal(t, "3 4 5 6", queryText(t, db, `select string_agg(seq::text, ' ' order by seq) from %s.outbox`))
	require.Equal(t, "/other/1 /own/3 other/own/1", queryText(t, db,
		`select string_agg(concat_ws('/', destination, owner, call), ' ' order by destination, owner) from %s.outbox_leases`))
}

func TestRetryRemovesOnlyTheRowsThatItRead(t *testing.T) {
	db, sql := statementsOn(t)
	db.MustExec(t, `insert into %s.processed_messages (subscriber_id, message_id) values ('own', 'a'), ('own', 'b'), ('other', 'a')`)
	address := queryText(t, db, `insert into %s.failed_messages
		(subscriber_id, message_id, reason, error, attempts, message_type, topic, body, header_keys, header_values, position)
		values ('own', 'a', 'failed', '', 2, '', 't', 'edited', '{}', '{}', '') returning ctid::text`)
	locate := func(subscriber string, attempts int, body string) string {
		return queryText(t, db, sql.locateFailed, subscriber, "a", attempts, []byte(body))
	}
	require.Empty(t, locate("other", 2, "edited"), "the event belongs to another destination")
	require.Empty(t, locate("own", 1, "edited"), "the event has been attempted since")
	require.Empty(t, locate("own", 2, "original"), "the event has been edited since")
	require.Equal(t, address, locate("own", 2, "edited"))
	require.NotEqual(t, "0", queryText(t, db, `select xmax::text from %s.failed_messages`), "without a lock, the address can change")

	db.MustExec(t, sql.removeFailed, "own", address)
	require.Equal(t, "other/a own/b",
		queryText(t, db, `select string_agg(subscriber_id || '/' || message_id, ' ' order by subscriber_id) from %s.processed_messages`))
}

func TestEventsDueAtTheSameTimeKeepTheirOrder(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	sql := newStatements(Config{Pool: db.Pool, Schema: db.Schema, BatchSize: 2}.withDefaults())
	db.MustExec(t, `insert into %s.outbox_scheduled (shard, id, aggregatetype, aggregateid, type, not_before)
		select 0, n, 't', 'k', '', now() from generate_series(1, 3) n`)
	for range 2 {
		var b pgx.Batch
		b.Queue(`select set_config('ackafter.scheduled_locked', 'true', true)`)
		b.Queue(sql.enqueueDue, "", nil, false, nil)
		require.NoError(t, db.SendBatch(t.Context(), &b).Close())
	}
	require.Equal(t, "1 2 3", queryText(t, db, `select string_agg(id, ' ' order by seq) from %s.outbox`))
}
