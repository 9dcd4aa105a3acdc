package sqltx

import (
	"bytes"
	"cmp"
	"database/sql/driver"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
)

// binaryColumns lists the types that are decoded. All others are returned as text, which an
// sql.Scanner for decimals, arrays or UUIDs expects.
var binaryColumns = pgx.QueryResultFormatsByOID{
	pgtype.BoolOID:        binary,
	pgtype.ByteaOID:       binary,
	pgtype.Int2OID:        binary,
	pgtype.Int4OID:        binary,
	pgtype.Int8OID:        binary,
	pgtype.OIDOID:         binary,
	pgtype.CIDOID:         binary,
	pgtype.XIDOID:         binary,
	pgtype.Float4OID:      binary,
	pgtype.Float8OID:      binary,
	pgtype.DateOID:        binary,
	pgtype.TimestampOID:   binary,
	pgtype.TimestamptzOID: binary,
}

const binary = pgx.BinaryFormatCode

// rows must not implement driver.RowsColumnScanner, because bun 1.2 then deadlocks when it scans into a map.
type rows struct {
	conn       *conn
	result     pgx.Rows
	columns    []pgconn.FieldDescription
	ahead      bool // result is on a row that Next has not returned yet
	ownFormats bool // see choosesFormats

	location *time.Location // see WithLocation
}

// newRows reads the first row, because pgx reports a failed statement only then.
func newRows(c *conn, result pgx.Rows, ownFormats bool, location *time.Location) (driver.Rows, error) {
	r := &rows{conn: c, result: result, ahead: result.Next(), ownFormats: ownFormats, location: location}
	if err := result.Err(); err != nil {
		result.Close()
		return nil, err
	}
	r.columns = slices.Clone(result.FieldDescriptions()) // the next statement overwrites them
	return r, nil
}

func (r *rows) Close() error {
	r.result.Close()
	return r.result.Err()
}

func (r *rows) Next(dest []driver.Value) (err error) {
	if !r.ahead && !r.result.Next() {
		return cmp.Or(r.result.Err(), io.EOF)
	}
	r.ahead = false
	for i, raw := range r.result.RawValues() {
		if raw != nil && !r.ownFormats && hasStaleFormat(r.columns[i]) {
			return r.failStale()
		}
		dest[i], err = decode(r.result.TypeMap(), r.columns[i], raw)
		if err != nil {
			return fmt.Errorf("column %q: %w", r.columns[i].Name, err)
		}
		if t, ok := dest[i].(time.Time); ok && r.location != nil && r.columns[i].DataTypeOID == pgtype.TimestampOID {
			dest[i] = time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), r.location)
		}
	}
	return nil
}

func decode(types *pgtype.Map, column pgconn.FieldDescription, raw []byte) (driver.Value, error) {
	oid := column.DataTypeOID
	if raw == nil {
		return nil, nil
	}
	if oid == pgtype.JSONOID || oid == pgtype.JSONBOID || oid == pgtype.XMLOID {
		return bytes.Clone(raw), nil
	}
	if t, ok := types.TypeForOID(oid); ok && binaryColumns[oid] == binary {
		return t.Codec.DecodeDatabaseSQLValue(types, oid, column.Format, raw)
	}
	return string(raw), nil
}
