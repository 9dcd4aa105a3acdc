package pgrole

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
)

var errUnlogged = pgerr.NewConfigError("a crash or a failover empties unlogged tables, so effects would be repeated or lost")

// durableTables lists the tables on whose rows an effect depends. A table precedes those that refer to it, because
// PostgreSQL can make them logged only in that order.
const durableTables = "processed_messages failed_messages discarded_messages entity_versions retention horizons checkpoints " +
	"outbox outbox_scheduled periodic_jobs webhook_deliveries api_idempotency steps step_uses"

// checkLogged returns an error if needed names one of durableTables that is unlogged, unless needed only allows reading.
func (c Catalog) checkLogged(needed Grants) error {
	if !slices.ContainsFunc(needed.Tables(), func(name string) bool { return needed[name] != "select" }) {
		return nil
	}
	var statements []string
	for name := range strings.FieldsSeq(durableTables) {
		if needed[name] == "" {
			continue
		}
		for _, table := range c.tables[name].unlogged {
			statements = append(statements, "alter table "+table+" set logged;")
		}
	}
	if len(statements) == 0 {
		return nil
	}
	return fmt.Errorf("%w: stop the workers, and run %s", errUnlogged, strings.Join(statements, " "))
}
