package checkpointtable

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/internal/util/plaintext"
)

// Retire ends the wait of timers for subscriber, also after later failovers. A rewind that awaits a
// decision still holds them. After a declared restore, Retire refuses a subscriber that no worker has compared and no
// operator has released. It does nothing if the schema or the role does not allow the change.
func Retire(ctx context.Context, pool *pgxpool.Pool, schema, subscriber string) error {
	return pgtx.Durably(ctx, pool, func(tx pgx.Tx) error {
		catalog, err := pgrole.ReadCatalog(ctx, tx, schema, "checkpoints")
		if err != nil || !catalog.Allows(pgrole.Grants{"checkpoints": "select, update (server)"}) {
			return err
		}
		if err := checkNothingLost(ctx, tx.Conn(), schema, subscriber); err != nil {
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

// checkNothingLost returns an error if a restore was declared, and no worker of subscriber has looked for its lost messages.
func checkNothingLost(ctx context.Context, conn *pgx.Conn, schema, subscriber string) error {
	rows, err := Read(ctx, conn, schema)
	var positions []string
	for _, r := range rows {
		if r.Subscriber == subscriber && r.Declared && !r.Abandoned() {
			positions = append(positions, fmt.Sprintf("%s@%d", r.Partition, r.Offset))
		}
	}
	if err != nil || positions == nil {
		return err
	}
	slices.Sort(positions)
	return fmt.Errorf("the restore has lost whatever %q handled from %s on, and no other consumer reads that again: "+
		"run it once more under that name, or book those messages by hand and then give them up with `ackafter rewinds release --subscriber %s`",
		subscriber, strings.Join(positions, ", "), plaintext.ShellWord(subscriber))
}

// RecordRestore stores a restore that no worker of subscriber has recorded yet, as such a worker would. It must
// precede [Release], which erases the other evidence of that restore; see releasedSQL. conn may be in a transaction.
func RecordRestore(ctx context.Context, conn *pgx.Conn, schema, subscriber string) error {
	rows, err := Read(ctx, conn, schema)
	hasMoved := func(r checkpoint.Row) bool { return r.Subscriber == subscriber && r.Moved && !r.Abandoned() }
	if err != nil || !slices.ContainsFunc(rows, hasMoved) {
		return err
	}
	// A declaration and a waiting rewind have recorded their restore.
	sql := `update ` + Name(schema) + ` c set ` + setRestoredSQL(schema) + `, ` + ExtendReplaySQL + `
where c.subscriber_id = $2::text and ` + StaleSQL + ` and not ` + declaredSQL + ` and c.` + notWaitingSQL
	_, err = conn.Exec(ctx, sql, pgx.QueryExecModeExec, Name(schema), subscriber)
	return err
}
