package migrations

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// busyTable is a schema with a pending migration of failed_messages, which records the lock timeout of each try.
type busyTable struct {
	t      *testing.T
	pool   *pgxpool.Pool
	schema string
	m      migration
}

func newBusyTable(t *testing.T) *busyTable {
	t.Parallel()
	pool := connect(t, func(cfg *pgxpool.Config) { cfg.MaxConns = 6 })
	b := &busyTable{t: t, pool: pool, schema: applied(t, pool, "busy_table_")}
	in := quote(b.schema) + "."
	run(t, pool, "create sequence "+in+"last_wait")
	b.m = migration{name: b.schema, feature: "note", version: 1, up: `
select setval('` + in + `last_wait', (select setting::int from pg_settings where name = 'lock_timeout'));
alter table ` + in + `failed_messages add note text;
insert into ` + in + `features (name, version) values ('note', 1)`}
	return b
}

// use keeps a transaction open that has read the table.
func (b *busyTable) use(table string) (end func()) {
	tx, err := b.pool.Begin(testContext(b.t))
	require.NoError(b.t, err)
	end = func() { _ = tx.Rollback(context.Background()) }
	b.t.Cleanup(end)
	_, err = tx.Exec(testContext(b.t), "select from "+quote(b.schema, table))
	require.NoError(b.t, err)
	return end
}

func (b *busyTable) migrate(lockTimeout time.Duration) <-chan error {
	ctx := testContext(b.t)
	return inBackground(b.t, func() error {
		return runWithLockRetry(ctx, b.pool, Config{Schema: b.schema, LockTimeout: lockTimeout}, b.m)
	})
}

func (b *busyTable) number(sql string, args ...any) (n int) {
	_ = b.pool.QueryRow(b.t.Context(), sql, append([]any{pgx.QueryExecModeExec}, args...)...).Scan(&n) // zero fails the caller
	return n
}

// lastWait returns the lock timeout of the latest try.
func (b *busyTable) lastWait() time.Duration {
	return time.Duration(b.number("select last_value from "+quote(b.schema, "last_wait"))) * time.Millisecond
}

func (b *busyTable) awaitTry(wait time.Duration) {
	require.Eventually(b.t, func() bool { return b.lastWait() >= wait }, time.Minute, 10*time.Millisecond)
}

func TestMigrationWaitsOnceBehindTransactionsThatOverlap(t *testing.T) {
	b := newBusyTable(t)
	b.use("outbox") // does not block this migration
	endFirst := b.use("failed_messages")
	done := b.migrate(5 * time.Second)
	b.awaitTry(4 * firstWait)
	endSecond := b.use("failed_messages")
	endFirst()
	b.awaitTry(5 * time.Second)
	endSecond()
	require.NoError(t, <-done)
	require.Equal(t, 1, b.number("select count(*) from "+quote(b.schema, "features")+" where name = 'note'"))
}

// Guarantee: D13.
func TestMigrationWaitsOnlyBrieflyBehindABackup(t *testing.T) {
	b := newBusyTable(t)
	b.use("failed_messages")
	began := time.Now()
	requireCode(t, <-b.migrate(time.Second), pgerr.LockNotAvailable)
	require.Equal(t, 4*firstWait, b.lastWait())
	require.GreaterOrEqual(t, time.Since(began), 5*(firstWait+4*firstWait), "each wait is followed by its pause")
}

// A replica that could take the schema's lock during a pause would make the workers wait then.
func TestMigrationKeepsOtherReplicasOutDuringItsPauses(t *testing.T) {
	b := newBusyTable(t)
	end := b.use("failed_messages")
	done := b.migrate(time.Hour)
	const pausing = `select count(*) from pg_stat_activity join pg_locks using (pid)
		where application_name = $1 and state = 'idle in transaction' and query like 'rollback to%' and locktype = 'advisory' and granted`
	require.Eventually(t, func() bool { return b.number(pausing, pgtx.WaitingMigration+b.m.name) == 1 }, time.Minute, 10*time.Millisecond)
	other := b.migrate(time.Hour)
	end()
	require.NoError(t, <-done)
	require.NoError(t, <-other)
}
