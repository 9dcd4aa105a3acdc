package gormtx

import (
	"database/sql/driver"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

// connection describes where the connections of a pool find their tables, and how they treat times.
type connection struct {
	tables   string         // see tablesSQL
	zone     string         // the name of the time zone
	offsets  string         // now and in half a year, because one time zone can have several names
	location *time.Location // in which the driver reads a timestamp without time zone
	sendsUTC bool           // the driver converts a time to UTC for a date or a timestamp, as with PreferSimpleProtocol
}

// tablesSQL includes the cluster's identifier, because the shards of a service often have one database name.
const tablesSQL = `format('the schemas %s of the database %s in the cluster %s', current_schemas(false), current_database(),
	(select system_identifier from pg_control_system()))`

// connectionSQL takes easternMidnight, which is still the previous day in UTC.
const connectionSQL = `select ` + tablesSQL + `, current_setting('TimeZone'),
	concat_ws(' ', extract(timezone from now()), extract(timezone from now() + interval '6 months')),
	timestamp '2000-01-01', $1::timestamp < '2000-01-01'`

func easternMidnight() time.Time { return time.Date(2000, 1, 1, 0, 0, 0, 0, time.FixedZone("", 3600)) }

func scanConnection(row pgx.Row) (connection, error) {
	var c connection
	var sample time.Time
	err := row.Scan(&c.tables, &c.zone, &c.offsets, &sample, &c.sendsUTC)
	c.location = sample.Location()
	return c, err
}

// arguments returns args for the handlers' pool, so that it stores each time as GORM's own handle would.
func (d *DB) arguments(args []any) []any {
	if d.own.sendsUTC == d.handlers.sendsUTC {
		return args
	}
	args = slices.Clone(args)
	for i, arg := range args {
		switch t, isTime := timeOf(arg); {
		case isTime && d.own.sendsUTC:
			args[i] = t.UTC()
		case isTime: // the server ignores the offset for a date or a timestamp
			args[i] = t.Format("2006-01-02 15:04:05.999999Z07:00:00")
		}
	}
	return args
}

// timeOf returns the time of an argument that leaves its SQL type to the driver.
func timeOf(arg any) (time.Time, bool) {
	switch arg.(type) {
	case pgtype.DateValuer, pgtype.TimestampValuer:
		return time.Time{}, false
	}
	value, _ := driver.DefaultParameterConverter.ConvertValue(arg) // pgx reports an invalid argument
	t, ok := value.(time.Time)
	return t, ok
}
