package dispatch

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/internal/brokerlink"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// A plan is made once, often while the tables are empty, and must still suit a large backlog.
func TestPlansUseTheIntendedIndexes(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, "vacuum analyze %s.outbox, %s.failed_messages, %s.outbox_leases")
	sql := newStatements(Config{Pool: db.Pool, Schema: db.Schema}.withDefaults())
	indexScan := regexp.MustCompile(`Scan using (\w+)|(Seq Scan) on (?:outbox|failed_messages|outbox_leases) `)
	for name, c := range map[string]struct{ sql, indexes string }{
		"poll":          {sql.poll, "failed_messages_behind failed_messages_due outbox_leases_pkey outbox_pkey outbox_scheduled_pkey"},
		"in order":      {sql.read[inOrder], "outbox_pkey"},
		"by topics":     {sql.read[byTopics], "outbox_pkey outbox_topic"},
		"one topic":     {sql.read[oneTopic], "outbox_topic"},
		"reread":        {sql.reread, "outbox_pkey"},
		"locate":        {sql.locate, "outbox_pkey"},
		"published":     {sql.removePublished, "outbox_leases_pkey outbox_pkey"},
		"leased":        {sql.leased, "outbox_leases_pkey"},
		"remove":        {sql.remove, ""},
		"renew leases":  {sql.renewLeases, "outbox_leases_pkey"},
		"due of others": {sql.dueOfOthers, "failed_messages_due failed_messages_lane"},
		"due of topics": {sql.dueOfTopics, "failed_messages_lane failed_messages_topic"},
		"first due":     {sql.firstDue, "failed_messages_topic"},
		"unblock":       {sql.unblock, "failed_messages_lane"},
		"sweep":         {sql.sweep, "failed_messages_lane"},
	} {
		plan := genericPlan(t, db, c.sql)
		var used []string
		for _, match := range indexScan.FindAllStringSubmatch(plan, -1) {
			used = append(used, match[1]+match[2])
		}
		used = slices.DeleteFunc(used, func(index string) bool { return strings.HasPrefix(index, "pg_") }) // of the catalog
		slices.Sort(used)
		require.Equal(t, c.indexes, strings.Join(slices.Compact(used), " "), "%s:\n%s", name, plan)
		require.NotContains(t, plan, "Join Filter", "%s compares each row with each element of an array", name)
	}
}

func TestOwnLeasesCostFewReads(t *testing.T) {
	db, sql := statementsOn(t)
	db.MustExec(t, `insert into %s.outbox (shard, id, aggregatetype, type) values (0, 'e', 't', '')`)
	db.MustExec(t, `insert into %s.outbox_leases (destination, shard, owner, call, lanes, expires_at)
		select '', 0, owner, call, array[call], now() + '1 hour' from generate_series(1, 1000) call,
			lateral (select case call when 1 then 'earlier' when 2 then 'upper' else 'own' end) lease (owner)`)
	var lanes []int64
	var fetched int
	var b pgx.Batch
	b.Queue(plannerSQL)
	b.Queue(sql.leased, 0, "", "own").QueryRow(func(r pgx.Row) error { return r.Scan(&lanes) })
	b.Queue(sql.poll, "", "outbox", make([]int64, shards), make([]int64, shards), "own", nil)
	b.Queue(db.SQL(`select pg_stat_get_xact_tuples_fetched('%s.outbox_leases_pkey'::regclass)`)).
		QueryRow(func(r pgx.Row) error { return r.Scan(&fetched) })
	require.NoError(t, db.SendBatch(t.Context(), &b).Close())
	require.ElementsMatch(t, []int64{1, 2}, lanes)
	require.Less(t, fetched, 20)
}

// A machine can die between the two round trips of a batch, while it holds the lock of a shard.
func TestLocalBatchOfADeadMachineEndsSoon(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	s := newStore(Config{Pool: db.Pool, Schema: db.Schema, Publisher: localPublisher{}}.withDefaults())
	var limit string
	require.NoError(t, s.transact(t.Context(), func(b *pgx.Batch) {
		b.Queue("show idle_in_transaction_session_timeout").QueryRow(func(r pgx.Row) error { return r.Scan(&limit) })
	}))
	require.Equal(t, "10s", limit)
}

// localPublisher only has the methods of the publisher of App.Local.
type localPublisher struct {
	brokers.Publisher
	brokerlink.Local
}

func genericPlan(t *testing.T, db *pgtest.DB, sql string) string {
	tx, err := db.Begin(t.Context())
	require.NoError(t, err)
	defer func() { require.NoError(t, tx.Rollback(t.Context())) }()
	_, err = tx.Exec(t.Context(), plannerSQL)
	require.NoError(t, err)
	name := fmt.Sprint("p", len(sql))
	prepared, err := tx.Prepare(t.Context(), name, sql)
	require.NoError(t, err)
	nulls := strings.Join(slices.Repeat([]string{"null"}, len(prepared.ParamOIDs)), ", ")
	rows, _ := tx.Query(t.Context(), "explain execute "+name+"("+nulls+")", pgx.QueryExecModeSimpleProtocol)
	lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(t, err)
	require.NoError(t, tx.Conn().Deallocate(t.Context(), name))
	return strings.Join(lines, "\n")
}
