//go:build citus

package citus

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/runtest"
)

// A lostCommit makes a data node lose its connection between PREPARE and COMMIT PREPARED, and keeps Citus from recovering.
type lostCommit struct {
	fixture
	lost, other string // IDs of the ledger on two nodes
	recovery    pgx.Tx
	blocker     pgx.Tx // delays the PREPARE of the other node
}

func newLostCommit(t *testing.T, f fixture) *lostCommit {
	c := &lostCommit{fixture: f}
	require.NoError(t, f.QueryRow(t.Context(), f.SQL(`select min(id), max(id) from (select min(i::text) as id from generate_series(1, 100) i
join pg_dist_placement on shardid = get_shard_id_for_distribution_column('%s.ledger', i::text) group by groupid limit 2) ids`)).Scan(&c.lost, &c.other))
	f.MustExec(t, `alter table %s.ledger add unique (id) deferrable initially deferred`)
	c.recovery = begin(t, f, `select recover_prepared_transactions()`) // only one recovery runs at a time
	c.blocker = begin(t, f, f.SQL(`insert into %s.ledger values ('`+c.other+`')`))
	return c
}

func begin(t *testing.T, f fixture, sql string) pgx.Tx {
	conn, err := pgx.ConnectConfig(t.Context(), f.Config().ConnConfig)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	tx, err := conn.Begin(t.Context())
	require.NoError(t, err)
	_, err = tx.Exec(t.Context(), sql)
	require.NoError(t, err)
	return tx
}

// handle inserts both rows for the message "granted", and deletes the first for any other.
func (c *lostCommit) handle(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	if m.ID != "granted" {
		_, err := tx.Exec(ctx, c.SQL(`delete from %s.ledger where id = $1`), c.lost)
		return err
	}
	_, err := tx.Exec(ctx, `set local lock_timeout = 0`)
	if err == nil {
		_, err = tx.Exec(ctx, c.SQL(`insert into %s.ledger values ($1), ($2)`), c.lost, c.other)
	}
	return err
}

// disconnect returns when the coordinator has committed without the node.
func (c *lostCommit) disconnect(t *testing.T) {
	poll.Until(t, "a prepared transaction", func() bool {
		return c.Int(t, `select count(*) from run_command_on_workers($$select count(pg_terminate_backend(pid)) from pg_stat_activity
where state = 'idle' and starts_with(query, 'PREPARE TRANSACTION')$$) where result <> '0'`) > 0
	})
	require.NoError(t, c.blocker.Rollback(t.Context()))
	c.await(t, 1, "%s.ledger")
}

// Guarantee: D7.
func TestKeyWaitsForACommitThatADataNodeHasLost(t *testing.T) {
	granted := &consumer.Message{ID: "granted", Key: []byte("user")}
	revoked := &consumer.Message{ID: "revoked", Key: []byte("user")}
	inBothLayouts(t, func(t *testing.T, f fixture) {
		c := newLostCommit(t, f)
		var err error
		f.in, err = inbox.NewWithConfig(f.Pool, inbox.Config{Schema: f.Schema})
		require.NoError(t, err)
		first := make(chan error, 1)
		process := func(in *inbox.Inbox, m *consumer.Message) error {
			_, err := in.Process(t.Context(), subscriber, []*consumer.Message{m}, func(ctx context.Context, tx pgx.Tx, ms []*consumer.Message) error {
				return c.handle(ctx, tx, ms[0])
			})
			return err
		}
		require.NoError(t, f.in.Check(t.Context(), plan))
		go func() { first <- process(f.in, granted) }()
		c.disconnect(t)
		require.ErrorIs(t, <-first, consumer.ErrOutcomeUnknown)
		require.ErrorContains(t, process(f.in, granted), "until Citus recovers it", "after the outage")

		restarted, err := inbox.NewWithConfig(f.Pool, inbox.Config{Schema: f.Schema})
		require.NoError(t, err)
		require.NoError(t, restarted.Check(t.Context(), plan))
		err = process(restarted, revoked)
		require.ErrorContains(t, err, "until Citus recovers it", "after a start")
		require.ErrorIs(t, err, consumer.ErrOutage)

		_, stop := runtest.Start(t, f.config(c.handle), granted, revoked)
		require.NoError(t, c.recovery.Commit(t.Context()))
		stop()
		f.await(t, 0, "run_command_on_workers('select count(*) from pg_prepared_xacts') where result <> '0'")
		require.Zero(t, f.Int(t, `select count(*) from %s.ledger where id = $1`, c.lost))
	})
}

// Another consumer has lost the commit here, so only a check would stop this one.
func TestOnlyAnOutageOfTheDatabaseMakesAConsumerWait(t *testing.T) {
	f := newFixture(t, false)
	in, err := inbox.NewWithConfig(f.Pool, inbox.Config{Schema: f.Schema})
	require.NoError(t, err)
	require.NoError(t, in.Check(t.Context(), plan))
	process := func(id, sql string, result error) error {
		_, err := in.Process(t.Context(), subscriber, []*consumer.Message{{ID: id}}, func(ctx context.Context, tx pgx.Tx, _ []*consumer.Message) error {
			_, err := tx.Exec(ctx, sql)
			return cmp.Or(err, result)
		})
		return err
	}
	require.NoError(t, process("first", "select", nil))

	c := newLostCommit(t, f)
	var losing sync.WaitGroup
	losing.Go(func() {
		_ = f.once(t.Context(), "granted", func(tx pgx.Tx) error { return c.handle(t.Context(), tx, &consumer.Message{ID: "granted"}) })
	})
	c.disconnect(t)
	losing.Wait()

	require.ErrorIs(t, process("provider", "select", consumer.ErrOutage), consumer.ErrOutage)
	require.NoError(t, process("healthy", "select", nil), "after the outage of a provider")
	require.ErrorIs(t, process("node", "do $$ begin raise connection_failure; end $$", nil), consumer.ErrOutage)
	require.ErrorContains(t, process("later", "select", nil), "until Citus recovers it", "after the outage of a node")
}

func TestOrderNeedsTheNoticeHandler(t *testing.T) {
	f := newFixture(t, false)
	pool := pgtest.Pool(t, f.Config().ConnString())
	defer pool.Close()
	in, err := inbox.NewWithConfig(pool, inbox.Config{Schema: f.Schema})
	require.NoError(t, err)
	require.NoError(t, in.Check(t.Context(), plan))
	ordered := plan
	ordered.KeepOrder = true
	require.ErrorContains(t, in.Check(t.Context(), ordered), "inbox.OnNotice")
}

// lockOrderSQL is how the manual locks a row across a call.
const lockOrderSQL = `update %s.orders set status = status where id = $1 returning status`

// Citus would move a shard away under the lock of a select, and the second click would charge again.
func TestShardMoveKeepsTheLockOfTheManualsHandler(t *testing.T) {
	f := newFixture(t, false)
	f.MustExec(t, `create table %s.orders (id text primary key, status text)`)
	f.MustExec(t, `select create_distributed_table('%s.orders', 'id', colocate_with => 'none', shard_count => 2)`)
	f.MustExec(t, `insert into %s.orders values ('o-1', 'open')`)
	var charges atomic.Int64
	calling, respond := make(chan struct{}), make(chan struct{})
	click := func(id string) {
		assert.NoError(t, f.once(t.Context(), id, func(tx pgx.Tx) error {
			var status string
			if err := tx.QueryRow(t.Context(), f.SQL(lockOrderSQL), "o-1").Scan(&status); err != nil || status != "open" {
				return err
			}
			if charges.Add(1) == 1 {
				close(calling)
				<-respond
			}
			_, err := tx.Exec(t.Context(), f.SQL(`update %s.orders set status = 'paid' where id = 'o-1'`))
			return err
		}))
	}
	var running sync.WaitGroup
	defer running.Wait()
	finishCall := sync.OnceFunc(func() { close(respond) })
	defer finishCall()
	running.Go(func() { click("first") })
	<-calling
	var moved atomic.Bool
	running.Go(func() {
		_, err := f.Exec(t.Context(), f.SQL(`select citus_move_shard_placement(shardid, source.nodeid, target.nodeid, 'block_writes')
from pg_dist_placement join pg_dist_node source using (groupid) join pg_dist_node target on target.groupid not in (0, source.groupid)
where shardid = get_shard_id_for_distribution_column('%s.orders', 'o-1') limit 1`))
		assert.NoError(t, err)
		moved.Store(true)
	})
	waiting := func() int { return f.Int(t, `select count(*) from pg_locks where not granted`) }
	poll.Until(t, "the move waits or has ended", func() bool { return waiting() > 0 || moved.Load() })
	running.Go(func() { click("second") })
	poll.Until(t, "the second click waits or has charged", func() bool { return waiting() > 1 || charges.Load() > 1 })
	finishCall()
	running.Wait()
	require.EqualValues(t, 1, charges.Load())
}
