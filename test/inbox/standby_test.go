package inbox_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// An unreplicated record is visible but would not survive a failover, so a duplicate must wait for the
// standby.
//
// Guarantee: I1.
func TestDuplicateWaitsForTheSynchronousStandby(t *testing.T) {
	pgtest.URL(t) // skips with -short
	t.Parallel()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	server := pgtest.StartServer(t, servers.PostgreSQLConfig{})
	db := pgtest.On(t, server.URL())
	for _, cancels := range []bool{false, true} {
		testStandby(ctx, t, db, cancels)
	}
}

// testStandby also covers pools that send cancel requests, after which a commit succeeds with a warning.
func testStandby(ctx context.Context, t *testing.T, db *pgtest.DB, cancels bool) {
	b := fixtureOn(t, db, inbox.Config{CommitTimeout: 300 * time.Millisecond})
	if cancels {
		pc := db.Config().Copy()
		cancelling(pc)
		pool, err := pgxpool.NewWithConfig(ctx, pc)
		require.NoError(t, err)
		defer pool.Close()
		b.Inbox, err = inbox.NewWithConfig(pool, inbox.Config{Schema: db.Schema, CommitTimeout: 300 * time.Millisecond})
		require.NoError(t, err)
	}
	awaitStandby := func(name string) {
		b.MustExec(t, "alter system set synchronous_standby_names = '"+name+"'")
		b.MustExec(t, "select pg_reload_conf()")
	}
	awaitStandby("nobody")

	// Server processes reload the configuration asynchronously.
	var id string
	var n int
	require.Eventually(t, func() bool {
		n++
		id = fmt.Sprint("m", n)
		_, err := b.process(b.record, sample(id))
		return errors.Is(err, consumer.ErrOutcomeUnknown)
	}, waitTimeout, tick)
	require.Eventually(t, func() bool { return b.Processed(t) == n }, waitTimeout, tick,
		"PostgreSQL did not give up the wait, so that this test shows nothing")
	_, err := b.process(b.record, sample(id))
	require.ErrorIs(t, err, consumer.ErrOutage, "counted as processed, but is on one machine only")
	if !cancels {
		limited, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err = b.once(limited, id, nil)
		require.ErrorIs(t, err, context.DeadlineExceeded, "the commit after Once did not wait")
	}

	awaitStandby("")
	var got []consumer.Verdict
	require.Eventually(t, func() bool {
		got, err = b.process(b.record, sample(id))
		return err == nil
	}, waitTimeout, tick)
	require.Equal(t, verdicts(consumer.Duplicate), got)
	b.requireEffects(n)
	b.MustExec(t, "drop table %s.effects")
	b.MustExec(t, "delete from %s.processed_messages")
}

func TestCheckWarnsOfCommitsThatAStandbyMisses(t *testing.T) {
	pgtest.URL(t)
	t.Parallel()
	server := pgtest.StartServer(t, servers.PostgreSQLConfig{
		Settings: map[string]string{"synchronous_standby_names": "nobody", "synchronous_commit": "local"},
	})
	b := fixtureOn(t, pgtest.On(t, server.URL()), inbox.Config{})
	var warned string
	p := plan
	p.Warn = func(problem string) { warned = problem }
	require.NoError(t, b.Check(b.ctx, p))
	require.Contains(t, warned, "synchronous_commit is local")
}
