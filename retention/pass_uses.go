package retention

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/tables/steprow"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// cleanStepUses only logs a failure, because the rows of step_uses have no period that the pass could miss.
func (p pass) cleanStepUses(ctx context.Context) {
	if p.dryRun {
		return
	}
	if err := p.sweepStepUses(ctx); err != nil && ctx.Err() == nil {
		p.cfg.Logger.WarnContext(ctx, "old rows could not be deleted: trying again later", "db.collection.name", "step_uses", "error", err)
	}
}

// sweepStepUses deletes the rows of step_uses that workers have left behind, for example when they stopped. The
// rows have no age, so the table is read by its index.
func (p pass) sweepStepUses(ctx context.Context) error {
	var catalog pgrole.Catalog
	err := p.cfg.withConn(ctx, func(ctx context.Context, conn *pgxpool.Conn) (err error) {
		catalog, err = pgrole.ReadCatalog(ctx, conn, p.cfg.Schema, stepsTable)
		return err
	})
	// If row-level security hid a step, its row would look unneeded.
	if err != nil || catalog.Filtered(stepsTable) {
		return err
	}
	for after := ""; ; {
		began := time.Now()
		var keys []string
		err := p.cfg.withConn(ctx, func(ctx context.Context, conn *pgxpool.Conn) (err error) {
			rows, _ := conn.Query(ctx, p.cfg.inSchema(`select call_key from {schema}.step_uses where call_key > $1::text order by call_key limit $2::int`),
				pgx.QueryExecModeExec, after, maxRows) // CollectRows returns the error
			keys, err = pgx.CollectRows(rows, pgx.RowTo[string])
			if err == nil && len(keys) > 0 {
				_, err = steprow.SweepUses(ctx, conn, p.cfg.Schema, keys)
			}
			return err
		})
		if err != nil || len(keys) < maxRows {
			return err
		}
		after = keys[len(keys)-1]
		if !syncutil.Sleep(ctx, time.Duration(float64(time.Since(began))*(1/p.cfg.DutyCycle-1))) {
			return ctx.Err()
		}
	}
}
