package doctor

import (
	"context"
	"errors"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/sequence"
)

// sequences reports sequences that would reorder rows, as after an upgrade by logical replication.
// It skips tables that are not installed or that the role may not read.
func (c *checker) sequences(ctx context.Context) error {
	var errs []error
	var checked []string
	for _, column := range []sequence.Column{sequence.FailedMessages(c.Schema), sequence.Outbox(c.Schema), sequence.WebhookDeliveries(c.Schema)} {
		monitor := sequence.Monitor{Column: column}
		if err := monitor.Check(ctx, c.unprepared); err == nil {
			checked = append(checked, column.Table)
		} else if !pgerr.IsUndefinedOrDenied(err) {
			errs = append(errs, err)
		}
	}
	if len(checked) > 0 {
		c.addf(OK, "messages keep their order: no sequence is cached or behind its rows in the tables %s", checked)
	}
	return errors.Join(errs...)
}
