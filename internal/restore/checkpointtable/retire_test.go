package checkpointtable_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/internal/restore/checkpointtable"
)

func TestRetireRecordsOnlyARestore(t *testing.T) {
	t.Parallel()
	const (
		copied    = `'another server'`
		restarted = `'1 ' || pg_relation_filepath('%s.checkpoints')`
		current   = checkpointtable.ServerSQL
	)
	for name, c := range map[string]struct {
		retired, other string // the servers of two subscribers
		age            string
		recorded       int
	}{
		"an ordinary day":             {current, current, "1 hour", 0},
		"a restart":                   {restarted, "null", "0", 0},
		"a copy":                      {copied, "null", "1 hour", 1},
		"a copy that another has met": {copied, current, "1 hour", 1},
		"an abandoned checkpoint":     {copied, "null", "1 year", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := pgtest.New(t)
			db.MustExec(t, `insert into %s.checkpoints (subscriber_id, server, compared_at, synchronous, group_id, topic, topic_id, partition)
select *, now() - $2::text::interval, true, 'shop', 'orders', '', 0
from (values ('reports', `+c.retired+`), ('billing', `+c.other+`)) servers where $1::text is not null`, checkpointtable.Name(db.Schema), c.age)

			require.NoError(t, checkpointtable.Retire(t.Context(), db.Pool, db.Schema, "reports"))
			require.Equal(t, c.recorded, db.Int(t, "select count(restored_at) from %s.checkpoints"))
		})
	}
}

// The consumer has committed offset 10, and may have run the next two messages.
//
// Guarantee: C13.
func TestReleasedConsumerRemembersTheRestore(t *testing.T) {
	t.Parallel()
	type event func(*testing.T, *pgtest.DB)
	failOver := func(t *testing.T, db *pgtest.DB) {
		db.MustExec(t, "update %s.checkpoints set server = 'another server'")
	}
	declare := func(t *testing.T, db *pgtest.DB) {
		require.NoError(t, operator.DeclareRestore(t.Context(), db.Pool, db.Schema, ""))
	}
	release := func(t *testing.T, db *pgtest.DB) {
		_, err := operator.ReleaseTimers.Apply(t.Context(), db.Pool, db.Schema, "billing", "", "")
		require.NoError(t, err)
	}
	retire := func(t *testing.T, db *pgtest.DB) {
		require.NoError(t, checkpointtable.Retire(t.Context(), db.Pool, db.Schema, "billing"))
	}
	for name, c := range map[string]struct {
		events   []event
		replayed bool
	}{
		"released after a failover":    {[]event{failOver, release}, true},
		"retired after a failover":     {[]event{failOver, retire}, true},
		"released after a declaration": {[]event{declare, release}, true},
		"retired before a declaration": {[]event{retire, declare}, true},
		"retired on an ordinary day":   {[]event{retire}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := pgtest.New(t)
			conn := acquire(t, db).Conn()
			read := func() []checkpoint.Row {
				rows, err := checkpointtable.Read(t.Context(), conn, db.Schema)
				require.NoError(t, err)
				return rows
			}
			mayHaveRun := func(subscriber, position string) bool {
				return checkpoint.Ranges(read())[subscriber].Covers(position, time.Time{})
			}
			orders := checkpoint.Partition{Group: "shop", Topic: "orders"}
			marks := readPartition(t, db, checkpoint.Assignment{Partition: orders}, 10)
			runUntil := func(committed, end int64) {
				marks = readPartition(t, db, checkpoint.Assignment{
					Partition:   orders,
					Committed:   committed,
					Mark:        marks[committed],
					FirstOffset: func(context.Context, time.Time) (int64, error) { return 0, nil },
					EndOffset:   func(context.Context) (int64, error) { return end, nil },
				}, end)
			}

			for _, happen := range c.events {
				happen(t, db)
			}
			require.Empty(t, checkpoint.Holds(read(), 0))
			require.Equal(t, c.replayed, mayHaveRun("billing", "orders/0@9"), "a stored retry")
			restoredAt := checkpoint.RestoredAt(read(), time.Now())
			db.MustExec(t, `insert into %s.checkpoints (subscriber_id, group_id, topic, topic_id, partition, next_offset)
values ('reports', 'reports', 'orders', '', 0, 12)`)

			runUntil(10, 12)
			require.Equal(t, c.replayed, mayHaveRun("billing", "orders/0@11"), "an uncommitted message")
			require.Equal(t, restoredAt, checkpoint.RestoredAt(read(), time.Now()), "the commands since the release stay new")
			require.False(t, mayHaveRun("reports", "orders/0@11"), "so do the retries of other consumers")

			retire(t, db)
			runUntil(12, 14)
			require.False(t, mayHaveRun("billing", "orders/0@12"), "the restore counts only once")
		})
	}
}
