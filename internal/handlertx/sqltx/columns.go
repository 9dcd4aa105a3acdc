package sqltx

import (
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
)

// This file implements sql.Rows.Columns and ColumnTypes, which ORMs use to scan into maps.

// lengthWord is the offset in the type modifier of varchar, char and numeric. The modifier is
// negative if the column declares none.
const lengthWord = 4

func (r *rows) Columns() []string {
	names := make([]string, len(r.columns))
	for i, c := range r.columns {
		names[i] = c.Name
	}
	return names
}

func (r *rows) ColumnTypeDatabaseTypeName(i int) string {
	oid := r.columns[i].DataTypeOID
	if t, ok := r.result.TypeMap().TypeForOID(oid); ok {
		return strings.ToUpper(t.Name)
	}
	return strconv.FormatUint(uint64(oid), 10)
}

func (r *rows) ColumnTypeLength(i int) (length int64, ok bool) {
	length = int64(r.columns[i].TypeModifier)
	switch r.columns[i].DataTypeOID {
	case pgtype.VarcharOID, pgtype.BPCharOID:
		length -= lengthWord
	case pgtype.TextOID, pgtype.ByteaOID, pgtype.VarbitOID:
	default:
		return 0, false
	}
	if length < 0 {
		length = math.MaxInt64
	}
	return length, true
}

func (r *rows) ColumnTypePrecisionScale(i int) (precision, scale int64, ok bool) {
	modifier := r.columns[i].TypeModifier
	switch r.columns[i].DataTypeOID {
	case pgtype.NumericOID:
		modifier -= lengthWord
		if modifier >= 0 {
			return int64(modifier >> 16), int64(uint16(modifier)), true
		}
	case pgtype.TimestampOID, pgtype.TimestamptzOID, pgtype.TimeOID, pgtype.TimetzOID, pgtype.IntervalOID:
		const microseconds = 6 // the maximum and default precision
		return 0, int64(min(uint16(modifier), microseconds)), true
	}
	return 0, 0, false
}

func (r *rows) ColumnTypeScanType(i int) reflect.Type {
	if zero, ok := scanTypes[r.columns[i].DataTypeOID]; ok {
		return reflect.TypeOf(zero)
	}
	return reflect.TypeFor[string]()
}

var scanTypes = map[uint32]any{
	pgtype.BoolOID:        false,
	pgtype.ByteaOID:       []byte(nil),
	pgtype.Int2OID:        int16(0),
	pgtype.Int4OID:        int32(0),
	pgtype.Int8OID:        int64(0),
	pgtype.Float4OID:      float32(0),
	pgtype.Float8OID:      float64(0),
	pgtype.NumericOID:     float64(0),
	pgtype.DateOID:        time.Time{},
	pgtype.TimestampOID:   time.Time{},
	pgtype.TimestamptzOID: time.Time{},
}
