package doctor

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// pooler infers PgBouncer's pool mode from its behavior, since most roles cannot use its console.
func (c *checker) pooler(ctx context.Context) error {
	pooled, err := c.Pool.Acquire(ctx)
	if err != nil {
		return err
	}
	conn := pooled.Hijack() // closed below, which frees its server connection in the pooler
	defer conn.Close(ctx)
	pid, err := backend(ctx, conn)
	if err != nil {
		return err
	}
	if pid == conn.PgConn().PID() {
		c.addf(OK, "none: the connection goes straight to the server")
		return nil
	}
	tracked, err := tracksStatements(ctx, conn)
	switch {
	case err != nil:
		return fmt.Errorf("the pooler rejects transactions: set pool_mode to transaction or session: %w", err)
	case !tracked && !sharesBackends(ctx, conn, pid):
		c.addf(OK, "probably session pooling")
	case !tracked && conn.Config().DefaultQueryExecMode == pgx.QueryExecModeCacheStatement:
		c.addf(Problem, "transaction pooling without support for prepared statements: add default_query_exec_mode=exec "+
			"to the workers' connection string, or set max_prepared_statements (PgBouncer 1.21)")
	default:
		c.addf(OK, "transaction pooling; prepared statements are disabled or supported")
	}
	return nil
}

func backend(ctx context.Context, conn *pgx.Conn) (pid uint32, err error) {
	err = conn.QueryRow(ctx, "select pg_catalog.pg_backend_pid()", pgx.QueryExecModeExec).Scan(&pid)
	return pid, err
}

// tracksStatements reports whether the pooler supports prepared statements, in which case it renames them.
func tracksStatements(ctx context.Context, conn *pgx.Conn) (renamed bool, err error) {
	const name = "ackafter_check"
	err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		if _, err := tx.Prepare(ctx, name, "select not exists (select from pg_catalog.pg_prepared_statements where name = '"+name+"')"); err != nil {
			return err
		}
		if err := tx.QueryRow(ctx, name).Scan(&renamed); err != nil {
			return err
		}
		return conn.Deallocate(ctx, name)
	})
	return renamed, err
}

// sharesBackends reports whether server connections move between clients, as in transaction pooling. A
// timeout indicates an exhausted session pool instead.
func sharesBackends(ctx context.Context, conn *pgx.Conn, pid uint32) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	other, err := pgx.ConnectConfig(ctx, conn.Config())
	if err != nil {
		return false
	}
	defer other.Close(ctx)
	for range 5 {
		if theirs, err := backend(ctx, other); err != nil || theirs == pid {
			return err == nil
		}
		for range 2 { // twice, to detect two alternating backends
			if ours, err := backend(ctx, conn); err != nil || ours != pid {
				return err == nil
			}
		}
	}
	return false
}
