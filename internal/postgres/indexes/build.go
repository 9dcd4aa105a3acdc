package indexes

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

const (
	pollInterval = 250 * time.Millisecond
	closeTimeout = time.Second
)

// Build creates the [Missing] indexes whose tables the role owns, and replaces those that an
// interrupted build left invalid. If another session is building one, Build waits for it.
//
// A build waits for every transaction in the database that began before it, but blocks none. Only ctx
// limits it: the server's timeouts do not apply.
func Build(ctx context.Context, pool *pgxpool.Pool, schema string, wanted []Index) error {
	for {
		// The order matters: an index that is invalid after its builder has left is abandoned.
		busy, err := isBusy(ctx, pool, schema)
		if err != nil {
			return fmt.Errorf("look for other index builds: %w", err)
		}
		gaps, err := Missing(ctx, pool, schema, wanted)
		if err != nil {
			return fmt.Errorf("list the indexes: %w", err)
		}
		next := slices.IndexFunc(gaps, func(g Gap) bool { return g.Owned })
		if next < 0 {
			return nil
		}
		gap := gaps[next]
		if !busy {
			err = fill(ctx, pool, schema, gap)
			if err == nil {
				continue
			}
			if !pgerr.IsContention(err) && !isCatalogConflict(err) {
				return fmt.Errorf("build the index %s: %w", gap.Name, err)
			}
		}
		if !syncutil.Sleep(ctx, pollInterval) {
			return fmt.Errorf("wait for another session to build the index %s: %w", gap.Name, ctx.Err())
		}
	}
}

// isCatalogConflict reports whether another session changed the same catalog row at the same time. The
// server has no SQLSTATE for that, but names the routine.
func isCatalogConflict(err error) bool {
	var pgErr *pgconn.PgError
	return errors.As(err, &pgErr) && (pgErr.Routine == "simple_heap_update" || pgErr.Routine == "simple_heap_delete")
}

// isBusy reports whether another session is building an index in schema. Waiting in the server instead
// would deadlock, because the build waits for the snapshot of the waiting statement.
func isBusy(ctx context.Context, pool *pgxpool.Pool, schema string) (busy bool, err error) {
	err = pool.QueryRow(ctx, `select exists (`+holdersSQL(schema)+`) or exists (
	select from pg_catalog.pg_stat_progress_create_index p
	join pg_catalog.pg_class t on t.oid = p.relid
	join pg_catalog.pg_namespace s on s.oid = t.relnamespace
	where p.datname = pg_catalog.current_database() and s.nspname = $1::pg_catalog.name)`, pgx.QueryExecModeExec, schema).Scan(&busy)
	return busy, err
}

// lockKey returns the advisory lock that the builder of schema holds. It is positive, and fits in the
// column objid of pg_locks.
func lockKey(schema string) uint32 {
	h := fnv.New32a()
	h.Write([]byte(schema)) // never fails
	return h.Sum32() >> 1
}

// lockClass is the first half of the key. It spells "acki".
const lockClass = 0x61636b69

func holdersSQL(schema string) string {
	return fmt.Sprintf(`select from pg_catalog.pg_locks where locktype = 'advisory' and granted and (classid, objid, objsubid) = (%d, %d, 2)
	and database = (select oid from pg_catalog.pg_database where datname = pg_catalog.current_database())`, lockClass, lockKey(schema))
}

// overriddenSQL lists the settings that would interrupt a build. Older servers lack transaction_timeout.
const overriddenSQL = ` from pg_catalog.pg_settings
	where name in ('statement_timeout', 'lock_timeout', 'transaction_timeout', 'default_transaction_read_only')`

// fill builds one index.
//
// A concurrent build cannot run in a transaction, so its lock and settings must belong to the session.
// A transaction pooler keeps a client on one server connection only while requests are outstanding.
// All statements are therefore sent at once, including those that clean up.
func fill(ctx context.Context, pool *pgxpool.Pool, schema string, gap Gap) error {
	key := fmt.Sprintf("%d, %d", lockClass, lockKey(schema))
	build := []string{
		"select pg_catalog.set_config('lock_timeout', '100ms', true)",
		"select pg_catalog.pg_advisory_lock(" + key + ")",
		"select pg_catalog.set_config(name, '0', false)" + overriddenSQL,
		"begin", // with commit, this ends the pipeline's implicit transaction
		"commit",
	}
	if gap.Invalid {
		build = append(build, gap.DropSQL(schema), "begin", "commit")
	}
	build = append(build, gap.CreateSQL(schema), "begin", "commit") // the index is valid before the lock is free
	cleanUp := []string{
		"select pg_catalog.pg_advisory_unlock(" + key + ") where exists (" + holdersSQL(schema) + " and pid = pg_catalog.pg_backend_pid())",
		"select pg_catalog.set_config(name, null, false)" + overriddenSQL,
	}

	pooled, err := pgtx.Acquire(ctx, pool)
	if err != nil {
		return err
	}
	// The connection leaves the pool, because the cleanup also resets what an AfterConnect hook has set.
	conn := pooled.Hijack()
	defer closeConn(ctx, conn)
	// An error skips the rest of its group, so the cleanup is repeated in a group of its own.
	return send(ctx, conn.PgConn(), append(build, cleanUp...), cleanUp)
}

// send runs groups of statements in one round trip, and returns the first error.
func send(ctx context.Context, conn *pgconn.PgConn, groups ...[]string) error {
	pipeline := conn.StartPipeline(ctx)
	for _, group := range groups {
		for _, sql := range group {
			pipeline.SendQueryParams(sql, nil, nil, nil, nil)
		}
		pipeline.SendPipelineSync()
	}
	if err := pipeline.Flush(); err != nil {
		return err
	}
	return pipeline.Close()
}

// closeConn also waits for the cancel request that pgx sends after ctx is canceled.
func closeConn(ctx context.Context, conn *pgx.Conn) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	_ = conn.Close(ctx)
	select {
	case <-conn.PgConn().CleanupDone():
	case <-ctx.Done():
	}
}
