package outbox

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/tables/outboxrow"
	"github.com/ackafter/ackafter/internal/util/validate"
)

// Cancel deletes the scheduled events with the given Event.ID, in every topic and destination,
// including those written earlier in tx. It reports whether there was one.
//
// If the result is true and tx commits, the event is never published, even if it becomes due while tx
// is open. If it is false, the event has already left for the outbox and will be published, or was
// canceled before, or was never scheduled. An invalid ID returns an error that wraps [ErrInvalid].
//
// Cancel runs one statement, and needs the privileges select and delete on outbox_scheduled.
func Cancel(ctx context.Context, tx pgx.Tx, id string) (canceled bool, err error) {
	return Writer{}.Cancel(ctx, tx, id)
}

// CancelSQL is [Cancel] for database/sql, with any PostgreSQL driver.
func CancelSQL(ctx context.Context, tx SQLTx, id string) (canceled bool, err error) {
	return Writer{}.CancelSQL(ctx, tx, id)
}

// Reschedule sets Event.NotBefore of the events that [Cancel] would delete, and reports whether there
// was one. If the result is true and tx commits, the event is not published before notBefore. A time
// in the past, including the zero time, makes it due at once.
//
// Reschedule runs one statement, and needs the privileges select and update on outbox_scheduled.
func Reschedule(ctx context.Context, tx pgx.Tx, id string, notBefore time.Time) (rescheduled bool, err error) {
	return Writer{}.Reschedule(ctx, tx, id, notBefore)
}

// RescheduleSQL is [Reschedule] for database/sql, with any PostgreSQL driver.
func RescheduleSQL(ctx context.Context, tx SQLTx, id string, notBefore time.Time) (rescheduled bool, err error) {
	return Writer{}.RescheduleSQL(ctx, tx, id, notBefore)
}

// Cancel is like the function [Cancel], in the schema of w.
func (w Writer) Cancel(ctx context.Context, tx pgx.Tx, id string) (canceled bool, err error) {
	return w.change(ctx, tx, id, nil)
}

// CancelSQL is like the function [CancelSQL], in the schema of w.
func (w Writer) CancelSQL(ctx context.Context, tx SQLTx, id string) (canceled bool, err error) {
	return w.changeSQL(ctx, tx, id, nil)
}

// Reschedule is like the function [Reschedule], in the schema of w.
func (w Writer) Reschedule(ctx context.Context, tx pgx.Tx, id string, notBefore time.Time) (rescheduled bool, err error) {
	return w.change(ctx, tx, id, &notBefore)
}

// RescheduleSQL is like the function [RescheduleSQL], in the schema of w.
func (w Writer) RescheduleSQL(ctx context.Context, tx SQLTx, id string, notBefore time.Time) (rescheduled bool, err error) {
	return w.changeSQL(ctx, tx, id, &notBefore)
}

// change reschedules the events with an ID, or cancels them if notBefore is nil.
func (w Writer) change(ctx context.Context, tx pgx.Tx, id string, notBefore *time.Time) (found bool, err error) {
	if validate.IsNil(tx) {
		return false, errNilTransaction
	}
	c, err := w.newChange(id, notBefore)
	if err != nil {
		return false, err
	}
	sql, args := c.Statement("")
	tag, err := tx.Exec(ctx, sql, args...)
	if err != nil {
		return false, explainChange(err)
	}
	return tag.RowsAffected() > 0, nil
}

func (w Writer) changeSQL(ctx context.Context, tx SQLTx, id string, notBefore *time.Time) (found bool, err error) {
	if err := checkSQLTx(tx); err != nil {
		return false, err
	}
	c, err := w.newChange(id, notBefore)
	if err != nil {
		return false, err
	}
	sql, args := c.Statement("")
	result, err := tx.ExecContext(ctx, sql, args...)
	if err != nil {
		return false, explainChange(err)
	}
	n, err := result.RowsAffected()
	if err != nil {
		return false, explainChange(err)
	}
	return n > 0, nil
}

func (w Writer) newChange(id string, notBefore *time.Time) (*outboxrow.Change, error) {
	if err := w.checkSchema(); err != nil {
		return nil, err
	}
	c := &outboxrow.Change{Schema: w.Schema, ID: id}
	err := consumer.CheckID(id)
	if notBefore != nil {
		c.NotBefore = outboxrow.FormatTime(*notBefore)
		err = errors.Join(err, checkNotBefore(*notBefore))
	}
	if err != nil {
		return nil, consumer.Permanent(fmt.Errorf("outbox: %w: %w", ErrInvalid, err))
	}
	return c, nil
}

func explainChange(err error) error {
	switch pgerr.Code(err) {
	case pgerr.UndefinedTable:
		return fmt.Errorf("outbox: change a scheduled event: set Writer.Schema if the service has another schema; otherwise call migrations.Apply: %w", err)
	case pgerr.InsufficientPrivilege:
		return fmt.Errorf("outbox: change a scheduled event: grant the role select, update, delete on outbox_scheduled: %w", err)
	}
	return fmt.Errorf("outbox: change a scheduled event: %w", err)
}
