package sqltx

import (
	"database/sql/driver"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/sqlscan"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// In the mode cache_describe, pgx asks for the formats of the columns that a query had at its first use, and the
// server does not object after a migration. A column that has changed from int to numeric would then arrive as
// binary data, which decode would return as if it were text.

// errStaleFormat is contention, because it occurs once on each connection and must use no attempt.
var errStaleFormat = fmt.Errorf("%w: %w", consumer.ErrContention, inboxlink.ErrStalePlan)

// hasStaleFormat reports whether decode would misread the values of column.
func hasStaleFormat(column pgconn.FieldDescription) bool {
	if column.Format != binary {
		return false
	}
	switch column.DataTypeOID {
	case pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID, pgtype.NameOID, pgtype.JSONOID, pgtype.XMLOID:
		return false // both formats are the same
	}
	return binaryColumns[column.DataTypeOID] != binary
}

// choosesFormats reports whether a query may ask for binary data on purpose, with an option of pgx or a binary cursor.
func choosesFormats(sql string, args []driver.NamedValue) bool {
	return sqlscan.StartsWith(sql, "fetch") || slices.ContainsFunc(args, func(arg driver.NamedValue) bool {
		_, chooses := arg.Value.(pgx.QueryResultFormatsByOID)
		return chooses
	})
}

// failStale fails the query, which makes pgx forget its columns. The server's transaction is still usable, so it also
// fails Run: a handler that ignored the error would commit without the rows.
func (r *rows) failStale() error {
	_ = r.result.Scan(failingScanner{}) // returns errStaleFormat
	return r.conn.fail(errStaleFormat)
}

// failingScanner is the only way to give pgx.Rows an error.
type failingScanner struct{}

func (failingScanner) ScanRow(pgx.Rows) error { return errStaleFormat }
