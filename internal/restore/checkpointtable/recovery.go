package checkpointtable

import (
	"context"
	"sync/atomic"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
)

// recoveryProbe tells point-in-time recovery from a restart. The zero value is ready to use. It is safe
// for concurrent use.
type recoveryProbe struct {
	rejected atomic.Bool // some managed services reject the function, and would log each call
}

// recoveredCopy reports whether the server has replayed the log of another one since it started. Crash
// recovery does not count. conn may be in a transaction, which a rejection does not abort.
func (p *recoveryProbe) recoveredCopy(ctx context.Context, conn *pgx.Conn) (recovered bool, err error) {
	if p.rejected.Load() {
		return false, nil
	}
	inTransaction := conn.PgConn().TxStatus() != 'I'
	if inTransaction {
		if _, err := conn.Exec(ctx, "savepoint recovery_probe"); err != nil {
			return false, err
		}
	}
	err = conn.QueryRow(ctx, "select pg_catalog.pg_last_xact_replay_timestamp() is not null", pgx.QueryExecModeExec).Scan(&recovered)
	if pgerr.Code(err) != "" && !pgerr.IsTransient(err) {
		p.rejected.Store(true)
		err = nil
	}
	if err == nil && inTransaction {
		_, err = conn.Exec(ctx, "rollback to recovery_probe; release recovery_probe")
	}
	return recovered, err
}
