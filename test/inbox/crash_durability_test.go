package inbox_test

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// Markers and messages share one server connection, so a setting that outlived a marker would reach the message.
func TestOnlyCrashMarkersCommitWithoutAFlush(t *testing.T) {
	t.Parallel()
	for _, pooled := range []bool{false, true} {
		t.Run(fmt.Sprint("pgbouncer=", pooled), func(t *testing.T) {
			t.Parallel()
			// With this delay, the crash loses the last commits unless they have flushed the log themselves.
			server := pgtest.StartServer(t, servers.PostgreSQLConfig{Settings: map[string]string{"wal_writer_delay": "10s"}})
			b := fixtureOn(t, pgtest.On(t, server.URL()), inbox.Config{})
			b.recordCommitModes("begun_attempts", "effects")
			url := server.URL()
			if pooled {
				bouncer, err := servers.StartPgBouncer(b.ctx, t.TempDir(), url, servers.PgBouncerConfig{PoolSize: 1})
				servers.Require(t, err)
				t.Cleanup(func() { require.NoError(t, bouncer.Close()) })
				url = bouncer.URL() + "&default_query_exec_mode=exec"
			}
			b.Inbox = b.inboxThrough(url + "&pool_max_conns=1")

			const messages = 8 // the server considers a generic plan after five executions
			for i := range messages {
				id := fmt.Sprint("m", i)
				_, err := b.BeginAttempts(b.ctx, subscriber, []string{id}, "runner", false)
				require.NoError(t, err)
				_, err = b.process(b.record, sample(id))
				require.NoError(t, err)
				require.NoError(t, b.EndAttempts(b.ctx, subscriber, []string{id}))
			}
			rows, _ := b.Query(b.ctx, b.SQL("select distinct mode from %s.commit_modes"))
			modes, err := pgx.CollectRows(rows, pgx.RowTo[string])
			require.NoError(t, err)

			require.NoError(t, server.Kill(b.ctx))
			require.NoError(t, server.Start(b.ctx))
			b.Pool.Reset()
			b.requireEffects(messages)
			require.ElementsMatch(t, []string{"INSERT begun_attempts off", "INSERT effects on", "DELETE begun_attempts off"}, modes)
		})
	}
}

// recordCommitModes stores in commit_modes the value that synchronous_commit has when a change of the tables commits.
func (b *fixture) recordCommitModes(tables ...string) {
	b.MustExec(b.t, `create table %s.commit_modes (mode text);
create function %s.record_mode() returns trigger language plpgsql as $$ begin
	insert into %s.commit_modes values (concat_ws(' ', tg_op, tg_table_name, current_setting('synchronous_commit')));
	return null;
end $$`)
	for _, table := range tables {
		b.MustExec(b.t, "create constraint trigger record_mode after insert or delete on %s."+table+
			" initially deferred for each row execute function %s.record_mode()")
	}
}
