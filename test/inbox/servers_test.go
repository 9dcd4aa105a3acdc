package inbox_test

import (
	"context"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/tables/horizon"
)

func TestCancelledWaitForAStandbyIsNoConfirmation(t *testing.T) {
	pgtest.URL(t)
	t.Parallel()
	server := pgtest.StartServer(t, servers.PostgreSQLConfig{
		Settings: map[string]string{"synchronous_standby_names": "nobody", "synchronous_commit": "local"},
	})
	b := fixtureOn(t, pgtest.On(t, server.URL()), inbox.Config{})
	pc := b.Config()
	pc.ConnConfig.RuntimeParams["synchronous_commit"] = "on"
	var warned string
	p := plan
	p.Subscriber = horizon.CheckSubscriber // the commit of any other's horizon would wait for the standby
	p.Warn = func(problem string) { warned += problem }
	require.NoError(t, b.inboxOn(pc.Copy(), inbox.Config{}).Check(b.ctx, p))
	require.Contains(t, warned, "inbox.OnNotice")

	pc.ConnConfig.OnNotice = inbox.OnNotice
	b.Inbox = b.inboxOn(pc, inbox.Config{CommitTimeout: time.Minute})
	for _, as := range []string{"new", "a duplicate"} {
		done := make(chan error, 1)
		go func() {
			_, err := b.process(b.record, sample("m1"))
			done <- err
		}()
		require.Eventually(t, func() bool {
			return b.Int(t, "select count(pg_cancel_backend(pid)) from pg_stat_activity where wait_event = 'SyncRep'") > 0
		}, waitTimeout, tick)
		require.ErrorIs(t, <-done, consumer.ErrOutcomeUnknown, as)
	}
	b.requireEffects(1)
}

func TestDeadLetterOutlastsTheLimitsOfTheServer(t *testing.T) {
	b := newRunnerFixture(t)
	dead := &slowPublisher{b: b.fixture, setting: "idle_in_transaction_session_timeout", limit: "2s"}
	if b.Int(t, "select current_setting('server_version_num')::int") >= 170000 {
		dead.setting = "transaction_timeout"
	}
	b.cfg.Inbox = b.withSettings(inbox.Config{}, dead.setting, dead.limit)
	b.cfg.DeadLetter, b.cfg.Attempts, b.cfg.HandlerTimeout = dead, 1, time.Second
	b.handle = func(context.Context, pgx.Tx, *consumer.Message) error { return errHandler }
	b.start()
	b.publish(sample("m1"))
	require.Eventually(t, func() bool { return b.Processed(t) == 0 }, waitTimeout, 50*time.Millisecond)
	require.EqualValues(t, 1, dead.n.Load())
}

// PgBouncer gives the statement another name on the server, as this test does by hand.
func TestQueueOfANameThatOnlyPgxKnows(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	pc := b.Config()
	pc.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
		sql := b.SQL("insert into %s.effects values ($1)")
		description, err := conn.Prepare(ctx, "record", sql)
		if err == nil {
			description.Name = "renamed"
			_, err = conn.Exec(ctx, "deallocate record; prepare renamed as "+sql)
		}
		return err
	}
	b.Inbox = b.inboxOn(pc, inbox.Config{})
	_, err := b.process(func(_ context.Context, tx pgx.Tx, ms []*consumer.Message) error {
		inbox.Queue(tx, "record", ms[0].ID)
		return nil
	}, sample("m1"))
	require.NoError(t, err)
	b.requireEffects(1)
}

func TestHashPartitionsOfTheGuide(t *testing.T) {
	b := newRunnerFixture(t)
	b.cfg.MaxBatch = 10
	b.handle = func(_ context.Context, _ pgx.Tx, m *consumer.Message) error {
		if string(m.Body) == "fails" && m.Attempt == 1 {
			return consumer.Permanent(errHandler)
		}
		return nil
	}
	stop := b.start()
	b.publish(sample("a"), message("b", "fails"))
	stop()

	guide, err := os.ReadFile("../../docs/scaling.md")
	require.NoError(t, err)
	sql := regexp.MustCompile("(?s)## Hash partitions.*?```sql\n(.*?)```").FindStringSubmatch(string(guide))[1]
	_, err = b.Pool.Exec(b.ctx, strings.NewReplacer("ackafter", b.Schema, "to worker", "to current_user").Replace(sql))
	require.NoError(t, err)

	b.start()
	b.publish(sample("a"), message("b", "fails"), sample("c"), message("d", "fails"), sample("c"))
	require.Equal(t, 8, b.Int(t, "select count(*) from pg_partition_tree($1::text::regclass) where isleaf", b.Table("processed_messages")))
	_, err = b.Pool.Exec(b.ctx, b.SQL("delete from %s.processed_messages"))
	require.ErrorContains(t, err, "foreign key")
	require.Equal(t, []string{"a", "b", "c", "d"}, b.retryAll())
}
