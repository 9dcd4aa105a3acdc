package txguard

import (
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/internal/handlertx/sqlscan"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
)

// CheckOneRow returns an error unless rows, the number of rows that sql changed, is one.
func CheckOneRow(sql string, rows int64) error {
	err := pgx.ErrTooManyRows
	switch rows {
	case 1:
		return nil
	case 0:
		err = pgx.ErrNoRows
	}
	// Failures are grouped by the first line of the error, ignoring double-quoted text.
	statement := strings.Join(strings.Fields(strings.ReplaceAll(sql, `"`, "")), " ")
	return fmt.Errorf("inbox: `%.100s` changed %d rows instead of one: %w", statement, rows, err)
}

// The client can check a row count only by waiting for it before the commit. A statement that is sent
// with the commit must instead fail on the server. That costs time per statement, so above
// maxServerChecked statements the extra round trip is cheaper.
const (
	maxServerChecked = 8
	rowCountMarker   = "ackafter: rows changed: "
)

// withRowCheck rewrites sql to fail unless it changes one row. ok is false if sql may not allow that.
func withRowCheck(sql string, args []any) (checked string, ok bool) {
	sql = strings.TrimRight(sql, "; \t\r\n")
	lower := strings.ToLower(sql)
	changesRows := sqlscan.StartsWith(sql, "insert", "update", "delete") && !sqlscan.IsNameWithArguments(sql, args)
	mayNotNest := strings.Contains(lower, "returning") || strings.Contains(lower, ";")
	if !changesRows || mayNotNest {
		return "", false
	}
	return "with changed as (" + sql + "\nreturning 1) select ('" + rowCountMarker + "' || count(*))::int from changed having count(*) <> 1", true
}

// mayRejectRowCheck reports whether withRowCheck may have caused err, as it does on a table with rules. If the
// handler's own SQL is the cause, sending that SQL instead reports the error again.
func mayRejectRowCheck(err error) bool {
	return pgerr.Is(err, pgerr.FeatureNotSupported, pgerr.SyntaxError)
}

// translateRowCheck converts a failure of the check in withRowCheck to the error of CheckOneRow.
// It returns nil for any other error.
func translateRowCheck(q queuedStatement, err *pgconn.PgError) error {
	_, count, _ := strings.Cut(err.Message, rowCountMarker)
	var rows int64
	if _, err := fmt.Sscanf(count, "%d", &rows); err != nil || !q.oneRow {
		return nil
	}
	return CheckOneRow(q.sql, rows)
}
