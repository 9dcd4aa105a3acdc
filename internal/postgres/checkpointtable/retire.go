package checkpointtable

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/checkpoint"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// Retire ends the wait of timers for subscriber, also after later failovers. A rewind that awaits a
// decision still holds them. Retire does nothing if the schema or the role does not allow the change.
func Retire(ctx context.Context, pool *pgxpool.Pool, schema, subscriber string) error {
	return pgtx.Durably(ctx, pool, func(tx pgx.Tx) error {
		catalog, err := pgtx.ReadCatalog(ctx, tx, schema, "checkpoints")
		if err != nil || !catalog.Allows(pgtx.Grants{"checkpoints": "select, update (server)"}) {
			return err
		}
		if err := RecordRestore(ctx, tx.Conn(), schema, subscriber); err != nil {
			return err
		}
		sql := `update ` + Name(schema) + ` set ` + Release.Set + ` where subscriber_id = $1::text and ` + notWaitingSQL
		_, err = tx.Exec(ctx, sql, pgx.QueryExecModeExec, subscriber)
		return err
	})
}

// RecordRestore stores the time of a restore that no worker has recorded yet, as a worker of subscriber would.
// It must precede [Release], which erases the evidence of that restore. conn may be in a transaction.
func RecordRestore(ctx context.Context, conn *pgx.Conn, schema, subscriber string) error {
	rows, err := Read(ctx, conn, schema)
	if err != nil || !checkpoint.HasUnrecordedRestore(rows) {
		return err
	}
	sql := `update ` + Name(schema) + ` set restored_at = greatest(restored_at, pg_catalog.now()) where subscriber_id = $1::text`
	_, err = conn.Exec(ctx, sql, pgx.QueryExecModeExec, subscriber)
	return err
}
