package migrations

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// Every worker that uses a table queues behind a migration that waits for it. This file has one rule for that: pause four
// times as long as each wait, and wait once for up to ten seconds if all earlier blockers have ended.
const (
	firstWait = 100 * time.Millisecond
	// longestShortWait exceeds a second, because autovacuum yields only to a session that has waited that long.
	longestShortWait = 1600 * time.Millisecond
	// lastWait does not grow with Config.LockTimeout, because a backup may have begun since the first try.
	lastWait     = 10 * time.Second
	pausePerWait = 4
)

// runWithLockRetry runs m, and tries again while other transactions use its table.
//
// All further tries share one transaction, which keeps the schema's advisory lock during the pauses. Otherwise the replicas
// of a deployment would each wait during the pauses of the others.
func runWithLockRetry(ctx context.Context, pool *pgxpool.Pool, cfg Config, m migration) error {
	err := inTx(ctx, pool, cfg, func(tx pgx.Tx) error {
		return runLocked(ctx, tx, cfg.Schema, m, min(firstWait, cfg.LockTimeout))
	})
	if !isBlocked(err) {
		return err
	}
	return inTx(ctx, pool, cfg, func(tx pgx.Tx) error {
		if isPending, err := lockIfPending(ctx, tx, cfg.Schema, m); err != nil || !isPending {
			return err
		}
		if _, err := tx.Exec(ctx, waitingSQL, pgx.QueryExecModeExec, pgtx.WaitingMigration+m.name); err != nil {
			return err
		}
		return retryBlocked(ctx, tx, cfg, m)
	})
}

// waitingSQL gives the transaction the name $1, and keeps the server from ending it during a pause. The limit still
// frees the lock of a process that has frozen. transaction_timeout requires PostgreSQL 17.
const waitingSQL = `select set_config('application_name', $1::text, true), set_config('idle_in_transaction_session_timeout', '1min', true),
	case when current_setting('transaction_timeout', true) is not null then set_config('transaction_timeout', '0', true) end`

// retryBlocked makes the tries that follow the first one.
func retryBlocked(ctx context.Context, tx pgx.Tx, cfg Config, m migration) error {
	deadline := time.Now().Add(cfg.LockTimeout)
	first, err := blockers(ctx, tx, cfg.Schema, m)
	if err != nil {
		return err
	}
	wait := min(firstWait, cfg.LockTimeout)
	pauseAfter(ctx, wait)
	var blocked error
	for blocked == nil || time.Now().Before(deadline) {
		wait = min(4*wait, longestShortWait, cfg.LockTimeout)
		blocked = tryAndPause(ctx, tx, cfg.Schema, m, wait)
		if !isBlocked(blocked) {
			return blocked
		}
	}
	current, err := blockers(ctx, tx, cfg.Schema, m)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(current, func(id string) bool { return slices.Contains(first, id) }) {
		return blocked // such as by a backup, which may last for hours
	}
	return tryAndPause(ctx, tx, cfg.Schema, m, shareOfDeadline(ctx, min(lastWait, cfg.LockTimeout)))
}

// tryAndPause runs m after a savepoint, whose rollback releases its locks. It also pauses after the last try, because the
// caller may start again at once.
func tryAndPause(ctx context.Context, tx pgx.Tx, schema string, m migration, wait time.Duration) error {
	err := pgtx.InSavepoint(ctx, tx, func(tx pgx.Tx) error { return runLocked(ctx, tx, schema, m, wait) })
	if isBlocked(err) {
		pauseAfter(ctx, wait)
	}
	return err
}

// pauseAfter ends before the deadline of ctx, so that the caller's error names the lock.
func pauseAfter(ctx context.Context, wait time.Duration) {
	syncutil.Sleep(ctx, shareOfDeadline(ctx, pausePerWait*wait))
}

func isBlocked(err error) bool { return pgerr.Is(err, pgerr.LockNotAvailable, pgerr.DeadlockDetected) }

// blockersSQL selects the other transactions that have a lock on one of the tables $2 in the schema $1.
const blockersSQL = `select array_agg(virtualtransaction) from pg_locks l
join pg_class c on c.oid = l.relation
join pg_namespace n on n.oid = c.relnamespace
join pg_database d on d.oid = l.database
where granted and pid is distinct from pg_backend_pid()
	and datname = current_database() and nspname = $1::text and relname = any (string_to_array($2::text, ','))`

// blockers returns the IDs of the transactions that use a table which m may lock.
func blockers(ctx context.Context, tx pgx.Tx, schema string, m migration) (ids []string, err error) {
	tables := slices.DeleteFunc(strings.Split(tableNames(), ","), func(table string) bool {
		return !m.repeatable && !strings.Contains(m.up, "."+table) // the setup of Citus names no table
	})
	err = tx.QueryRow(ctx, blockersSQL, pgx.QueryExecModeExec, schema, strings.Join(tables, ",")).Scan(&ids)
	if err != nil {
		return nil, fmt.Errorf("find the transactions that block %s: %w", m.name, err)
	}
	return ids, nil
}
