package dispatch

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// The server plans the poll again only after a vacuum or an analyze, so a plan must suit any later size of the tables.
func TestPollKeepsAGoodPlanWhileTheTablesGrowAndShrink(t *testing.T) {
	t.Parallel()
	server := pgtest.StartServer(t, servers.PostgreSQLConfig{Settings: map[string]string{
		"shared_preload_libraries": "pg_stat_statements", "pg_stat_statements.track_planning": "on", "autovacuum": "off",
	}})
	db := pgtest.On(t, server.URL())
	db.MustExec(t, "create extension pg_stat_statements schema public")
	pool := pgtest.Pool(t, server.URL())
	defer pool.Close()
	s := newStore(Config{Pool: pool, Schema: db.Schema}.withDefaults())

	pollTimes := func(n int) {
		request := pollRequest{mode: quickPoll, unreadFrom: slices.Repeat([]int64{emptyShard}, shards)}
		for range n {
			_, err := s.poll(t.Context(), &lowWatermark{}, request)
			require.NoError(t, err)
		}
	}
	check := func(state string) {
		const ofPoll = " from public.pg_stat_statements where query ~ 'with ordinality as shards'"
		pollTimes(2) // these learn the features, make the plan, and mark the index entries of deleted rows
		db.MustExec(t, "select public.pg_stat_statements_reset()")
		pollTimes(10)
		pages := db.Int(t, "select (shared_blks_hit + shared_blks_read) / calls"+ofPoll)
		t.Logf("%s: %d pages", state, pages)
		assert.Less(t, pages, 6*shards, state)
		assert.Zero(t, db.Int(t, "select plans"+ofPoll), state)
	}
	grow := func() {
		db.MustExec(t, `insert into %s.outbox (shard, id, aggregatetype, type)
select mod(n, 15), n, 'orders', '' from generate_series(1, $1) n`, testmain.Size(10_000, 1_000_000)) // one shard stays empty
		db.MustExec(t, `with ids as (insert into %s.processed_messages (subscriber_id, message_id)
	select $1, gen_random_uuid() from generate_series(1, 2000) returning *)
insert into %s.failed_messages (subscriber_id, message_id, reason, error, attempts, message_type, topic, body, header_keys, header_values, position)
select subscriber_id, message_id, 'failed', '', 1, '', '', repeat('x', 1000)::bytea, '{}', '{}', '' from ids`, s.subscriber)
	}
	const vacuum = "vacuum analyze %s.outbox, %s.failed_messages, %s.outbox_scheduled"

	db.MustExec(t, vacuum)
	check("empty")
	grow()
	check("grown")
	db.MustExec(t, vacuum)
	check("grown and analyzed")
	db.MustExec(t, "delete from %s.outbox; delete from %s.failed_messages")
	db.MustExec(t, vacuum)
	check("drained")
	grow()
	check("grown again")

	var changed int
	require.NoError(t, pool.QueryRow(t.Context(), "select count(*) from pg_settings where setting <> reset_val and name ~ 'enable|jit|plan'").Scan(&changed))
	require.Zero(t, changed, "the poll's settings must not reach the program's queries")
}
