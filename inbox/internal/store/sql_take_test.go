package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// A row can change between the search for a batch of retries and the statement that takes it.
func TestTakeLeavesRowsThatCannotRunNow(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	in, err := New(db.Pool, Config{Schema: db.Schema})
	require.NoError(t, err)
	db.MustExec(t, `insert into %s.processed_messages (subscriber_id, message_id)
		select 's', unnest(array['first', 'same key', 'leased', 'postponed']);
	insert into %s.failed_messages
		(subscriber_id, message_id, reason, error, attempts, next_attempt_at, message_type, topic, header_keys, header_values, position)
		select 's', message_id, 'failed', '', 1, now(), '', '', '{}', '{}', '' from %s.processed_messages;
	update %s.failed_messages set message_key = 'k' where message_id in ('first', 'same key');
	update %s.failed_messages set unfinished = 1 where message_id = 'leased';
	update %s.failed_messages set next_attempt_at = now() + interval '1 hour' where message_id = 'postponed'`)

	running, err := db.Begin(t.Context())
	require.NoError(t, err)
	defer func() { _ = running.Rollback(t.Context()) }()
	taken, err := running.Exec(t.Context(), in.sql.take, "s", []string{"first"})
	require.NoError(t, err)
	require.EqualValues(t, 1, taken.RowsAffected())
	for _, id := range []string{"same key", "leased", "postponed"} {
		taken, err := db.Exec(t.Context(), in.sql.take, "s", []string{id})
		require.NoError(t, err)
		require.Zero(t, taken.RowsAffected(), id)
	}
}

// The statistics of a new subscriber suggest that it has no records, so the planner sees no harm in reading all of them.
func TestRenewalReadsOnlyTheRecordsOfItsBatch(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	in, err := New(db.Pool, Config{Schema: db.Schema})
	require.NoError(t, err)
	db.MustExec(t, `alter table %s.processed_messages set (autovacuum_enabled = off);
	insert into %s.processed_messages (subscriber_id, message_id) select 'earlier', generate_series(1, 5000);
	analyze %s.processed_messages;
	insert into %s.processed_messages select 's', generate_series(1, 5000), '2020-01-01';
	insert into %s.failed_messages
		(subscriber_id, message_id, reason, error, attempts, next_attempt_at, message_type, topic, header_keys, header_values, position)
		select 's', generate_series(1, 2), 'failed', '', 1, now(), '', '', '{}', '{}', ''`)

	tx, err := db.Begin(t.Context())
	require.NoError(t, err)
	defer func() { _ = tx.Rollback(t.Context()) }()
	indexEntries := func() (n int) {
		require.NoError(t, tx.QueryRow(t.Context(), `select sum(pg_stat_get_xact_tuples_returned(indexrelid))::int from pg_index
			where indrelid = $1::text::regclass`, db.Table("processed_messages")).Scan(&n))
		return n
	}
	before := indexEntries()
	_, err = tx.Exec(t.Context(), useIndexesSQL)
	require.NoError(t, err)
	_, err = tx.Exec(t.Context(), in.sql.takeAndRenew, "s", []string{"1", "2"}, "1 hour")
	require.NoError(t, err)
	require.Less(t, indexEntries()-before, 20)
	require.NoError(t, tx.Commit(t.Context()))
	require.Equal(t, 2, db.Int(t, `select count(*) from %s.processed_messages where subscriber_id = 's' and processed_at > '2021-01-01'`))
}

// The first rows of two partitions have the same ctid.
func TestDeleteByAddressSparesOtherChildTables(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	in, err := New(db.Pool, Config{Schema: db.Schema})
	require.NoError(t, err)
	for _, id := range []string{"taken", "removed", "other"} {
		db.MustExec(t, `create table %s.`+id+` () inherits (%s.failed_messages)`)
		db.MustExec(t, `insert into %s.`+id+`
			(subscriber_id, message_id, reason, error, attempts, next_attempt_at, message_type, topic, header_keys, header_values, position, sequence)
			values ('s', $1, 'failed', '', 1, now(), '', '', '{}', '{}', '', 1)`, id)
	}
	db.MustExec(t, in.sql.take, "s", []string{"taken"})
	require.Equal(t, 2, db.Int(t, `select count(*) from %s.failed_messages`))
	db.MustExec(t, in.expand(withSystemColumns.Replace(removeSQL)), "s", "removed")
	require.Equal(t, 1, db.Int(t, `select count(*) from %s.failed_messages`))
}
