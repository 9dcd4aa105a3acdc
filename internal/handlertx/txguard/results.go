package txguard

import (
	"cmp"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
)

// guardedRow, guardedRows and guardedResults route every read from the connection through the guard.
type guardedRow struct {
	rows  pgx.Rows
	scope scope
}

func (r guardedRow) Scan(dest ...any) error {
	return r.scope.do(func() error {
		if slices.ContainsFunc(dest, isDriverBytes) {
			r.rows.Close()
			return cmp.Or(r.rows.Err(), errDriverBytes)
		}
		if !r.rows.Next() {
			return cmp.Or(r.rows.Err(), pgx.ErrNoRows)
		}
		_ = r.rows.Scan(r.scope.guardScanner(dest)...) // Err returns this error
		r.rows.Close()
		return r.rows.Err()
	})
}

var errDriverBytes = errors.New("cannot scan into *pgtype.DriverBytes from QueryRow")

// isDriverBytes reports whether dest would refer to a buffer that is reused once the rows are closed.
func isDriverBytes(dest any) bool {
	_, ok := dest.(*pgtype.DriverBytes)
	return ok
}

type guardedScanner struct {
	pgx.RowScanner
	scope scope
}

func (s guardedScanner) ScanRow(rows pgx.Rows) error {
	return s.RowScanner.ScanRow(guardedRows{rows, s.scope})
}

type guardedRows struct {
	pgx.Rows
	scope scope
}

func (r guardedRows) Conn() *pgx.Conn { panic(ErrTransactionControl) }

func (r guardedRows) Scan(dest ...any) error { return r.Rows.Scan(r.scope.guardScanner(dest)...) }

func (r guardedRows) Next() bool {
	if r.scope.enter() != nil {
		return false // Err returns the reason
	}
	more := r.Rows.Next()
	if more {
		_ = r.scope.leave(nil)
	} else {
		_ = r.scope.leave(r.Rows.Err())
	}
	return more
}

func (r guardedRows) Close() {
	_ = r.scope.do(func() error {
		r.Rows.Close()
		return r.Rows.Err()
	})
}

func (r guardedRows) Err() error {
	return r.scope.do(r.Rows.Err)
}

type guardedResults struct {
	pgx.BatchResults
	scope scope
}

// Tx returns nil: the transaction of pgx.Batch.BeginTx would be unguarded.
func (r guardedResults) Tx() pgx.Tx { return nil }

func (r guardedResults) Exec() (tag pgconn.CommandTag, err error) {
	err = r.scope.do(func() error {
		tag, err = r.BatchResults.Exec()
		return err
	})
	return tag, err
}

func (r guardedResults) Query() (pgx.Rows, error) {
	if err := r.scope.enter(); err != nil {
		return failedResults(err).Query()
	}
	rows, err := r.BatchResults.Query()
	return guardedRows{rows, r.scope}, r.scope.leave(err)
}

func (r guardedResults) QueryRow() pgx.Row {
	if err := r.scope.enter(); err != nil {
		return failedResults(err).QueryRow()
	}
	rows, _ := r.BatchResults.Query() // rows holds the error
	_ = r.scope.leave(nil)
	return guardedRow{rows, r.scope}
}

func (r guardedResults) Close() error { return r.scope.do(r.BatchResults.Close) }

// copySource converts a panic of a CopyFromSource into an error. pgx reads the source in its own
// goroutine, where a panic would crash the process.
type copySource struct {
	pgx.CopyFromSource
	panicked error
}

func (s *copySource) Next() bool {
	defer catchPanic(&s.panicked)
	return s.CopyFromSource.Next()
}

func (s *copySource) Values() (values []any, err error) {
	defer func() { err = cmp.Or(s.panicked, err) }()
	defer catchPanic(&s.panicked)
	return s.CopyFromSource.Values()
}

func (s *copySource) Err() error {
	if s.panicked != nil {
		return s.panicked
	}
	return s.CopyFromSource.Err()
}
