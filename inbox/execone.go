package inbox

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// ExecOne is tx.Exec for a statement that has to change exactly one row. To PostgreSQL, an update
// of an account that does not exist is a success, and its message would count as processed.
//
// The error wraps pgx.ErrNoRows or pgx.ErrTooManyRows, or is that of Exec. ExecOne undoes nothing:
// return the error, and the attempt is rolled back. It is not consumer.Permanent, since another
// message may yet bring the row.
//
// Rows are counted as in the command tag: those of the last statement, not those of its WITH clause.
func ExecOne(ctx context.Context, tx pgx.Tx, sql string, args ...any) error {
	tag, err := tx.Exec(ctx, sql, args...)
	if err != nil || tag.RowsAffected() == 1 {
		return err
	}
	err = pgx.ErrTooManyRows
	if tag.RowsAffected() == 0 {
		err = pgx.ErrNoRows
	}
	// Failures are grouped by the first line of their error, less what stands in double quotes.
	statement := strings.Join(strings.Fields(strings.ReplaceAll(sql, `"`, "")), " ")
	return fmt.Errorf("inbox: `%.100s` changed %d rows instead of one: %w", statement, tag.RowsAffected(), err)
}
