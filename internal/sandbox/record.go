package sandbox

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/handlertx/txrules"
	"github.com/ackafter/ackafter/internal/sandbox/provider"
	"github.com/ackafter/ackafter/operation"
	"github.com/ackafter/ackafter/outbox"
)

// Record is what the handlers of a run have done, apart from their rows. Package checks judges it.
type Record struct {
	provider.Log
	From, To     time.Time
	Events       []outbox.Event
	Statements   []string // sent through the handlers' transactions
	Operations   []string // the values of operation.ID
	StrayWrites  []Write  // outside the handlers' transactions
	StrayEvents  bool     // likewise
	UsedSteps    bool     // the handler has run a step of any store
	StepWarnings []StepWarning
	// OutsideTables are the tables outside the test's schemas that the handlers' transactions have written.
	OutsideTables []string
}

// Record returns the record so far.
func (r *Run) Record() Record {
	r.T.Helper()
	r.mu.Lock()
	record := r.seen
	r.mu.Unlock()
	record.To = time.Now()
	record.Log = r.Provider.Log()
	record.Events = r.Events()
	var err error
	record.StrayWrites, err = r.WritesOutsideTx(r.Ctx)
	r.Check(err)
	return record
}

// outsideSQL lists the tables in the schemas $2 that the open transaction of the process $1 has locked for a write.
const outsideSQL = `select nspname || '.' || relname
from pg_locks join pg_class c on c.oid = relation join pg_namespace n on n.oid = relnamespace
where pid = $1 and mode = 'RowExclusiveLock' and relkind in ('r', 'p') and not relispartition and nspname ~ ('^' || $2::text)
order by 1`

// Handled records a handler that has just returned. ctx is its context.
func (r *Run) Handled(ctx context.Context, inv *Invocation) {
	statements := inv.SQL(func(s Statement) bool { return s.InTx })
	var outside []string
	if r.findsOutsideTables && inv.Conn != nil {
		rows, _ := r.DB.Admin.Query(r.Ctx, outsideSQL, inv.Conn.PgConn().PID(), userSchemas)
		outside, _ = pgx.CollectRows(rows, pgx.RowTo[string]) // an error only omits a warning
	}
	r.note(func(seen *Record) {
		seen.OutsideTables = append(seen.OutsideTables, outside...)
		seen.Statements = append(seen.Statements, statements...)
		seen.Operations = append(seen.Operations, operation.ID(ctx))
		if answers := txrules.Answers(txguard.CallerOf(ctx)); answers != nil {
			for range answers.Range {
				seen.UsedSteps = true
			}
		}
	})
}

func (r *Run) note(change func(seen *Record)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.seen)
}
