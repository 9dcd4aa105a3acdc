package checkpointtable

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

const (
	// OpenEndSQL is checkpoint.OpenEnd.
	OpenEndSQL = "9223372036854775807"
	// CloseEndSQL is the assignment that replaces an open end with the offset reached by now.
	CloseEndSQL = `rewind_from = case rewind_from when ` + OpenEndSQL + ` then next_offset else rewind_from end`
	// ReleaseSQL has the assignments that end the wait of timers for a row, until a worker compares it again.
	ReleaseSQL = `rewind_state = '', server = null, ` + CloseEndSQL
)

// Retire ends the wait of timers for subscriber, also after later failovers. A rewind that awaits a
// decision still holds them. Retire does nothing if the schema or the role does not allow the change.
func Retire(ctx context.Context, pool *pgxpool.Pool, schema, subscriber string) error {
	return pgtx.Durably(ctx, pool, func(tx pgx.Tx) error {
		catalog, err := pgtx.ReadCatalog(ctx, tx, schema, "checkpoints")
		if err != nil || !catalog.Allows(pgtx.Grants{"checkpoints": "select, update (server)"}) {
			return err
		}
		sql := `update ` + Name(schema) + ` set ` + ReleaseSQL + ` where subscriber_id = $1::text and rewind_state <> 'waiting'`
		_, err = tx.Exec(ctx, sql, pgx.QueryExecModeExec, subscriber)
		return err
	})
}
