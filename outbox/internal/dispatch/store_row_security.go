package dispatch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/rowsecurity"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
)

// rowSecurityInterval is the time between checks while row-level security applies to the dispatcher.
const rowSecurityInterval = 5 * time.Second

var errDeleteFiltered = errors.New("row-level security keeps the dispatcher's role from deleting published events: " + rowsecurity.Remedy)

// The plans of these statements show whether a policy hides events.
const (
	// Parameter: destination, or subscriber for failed_messages.
	explainOutboxSQL = rowsecurity.ExplainRead + `{outbox} where shard = any ({all shards}) and destination = $1::text limit {events}`
	explainFailedSQL = rowsecurity.ExplainRead + `{failed} where subscriber_id = $1::text and ` + failedrow.Due + `
		order by next_attempt_at limit {events}`
	explainScheduledSQL = rowsecurity.ExplainRead + `{scheduled} where destination = $1::text and not_before <= now() limit {events}`

	explainDeleteSQL = `explain (format json) delete from {outbox} where shard = 0`
)

// checkRowSecurity returns a non-nil hidden if row-level security hides waiting events. It returns
// errDeleteFiltered as err if events could be published but never deleted.
func (s *store) checkRowSecurity(ctx context.Context) (hidden, err error) {
	var deletion rowsecurity.Plan
	checkRead := func(b *pgx.Batch, table, sql, arg string) {
		var plan rowsecurity.Plan
		b.Queue(sql, arg).QueryRow(plan.Scan)
		b.Queue(rowsecurity.UsedSQL, s.schema, table).QueryRow(func(r pgx.Row) error {
			var used bool
			err := r.Scan(&used)
			if used && hidden == nil && plan.HidesRowsOf(table) {
				hidden = fmt.Errorf("row-level security hides events in %s.%s from the dispatcher's role: %s", s.schema, table, rowsecurity.Remedy)
			}
			return err
		})
	}
	err = s.transact(ctx, func(b *pgx.Batch) {
		checkRead(b, "outbox", s.sql.explainOutbox, s.destination)
		checkRead(b, "failed_messages", s.sql.explainFailed, s.subscriber)
		checkRead(b, "outbox_scheduled", s.sql.explainScheduled, s.destination)
		b.Queue(s.sql.explainDelete).QueryRow(deletion.Scan)
	})
	switch {
	case err != nil:
		return nil, fmt.Errorf("check row-level security: %w", err)
	case deletion.MatchesNothing():
		return hidden, errDeleteFiltered
	}
	return hidden, nil
}
