// Package sequence detects identity columns that no longer number rows in insertion order.
//
// That happens in two ways. Logical replication and partial restores copy rows but not sequences,
// so the sequence is behind and new rows sort before old ones. And with a cache above 1, each
// session allocates from its own range.
package sequence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// ErrOutOfOrder is wrapped by the error for a sequence that is behind or cached. The text of that
// error ends with the SQL statement that repairs the table.
var ErrOutOfOrder = errors.New("rows would be processed out of order")

// Column is an identity column that defines the order of a table's rows.
type Column struct {
	Schema, Table, Name string
	InsertedAt          string // the column that holds each row's insertion time
	Indexed             string // the column as an index has it; empty means Name
}

// Outbox returns the column that orders unpublished events.
func Outbox(schema string) Column { return Column{schema, "outbox", "seq", "created_at", ""} }

// FailedMessages returns the column that orders the failed messages of one key.
func FailedMessages(schema string) Column {
	return Column{schema, "failed_messages", "sequence", "failed_at", "sequence - 0"}
}

// WebhookDeliveries returns the column that orders stored webhooks.
func WebhookDeliveries(schema string) Column {
	return Column{schema, "webhook_deliveries", "seq", "received_at", ""}
}

// DB is a pool or a connection. It must not be in a transaction.
type DB interface {
	SendBatch(context.Context, *pgx.Batch) pgx.BatchResults
}

// Monitor checks one column, once or repeatedly. It is not safe for concurrent use.
type Monitor struct {
	Column Column
	// Where is an SQL condition that selects the rows whose order matters, and Args are its
	// parameters. Empty means all rows.
	Where string
	Args  []any

	result  error
	expires time.Time
	// cutoff is the insertion time of the newest row found above the sequence, or nil. It is kept
	// until the rows are in order, because the sequence can catch up while they are not.
	cutoff *time.Time
}

// Check returns nil, an error that wraps [ErrOutOfOrder], or the error of a failed query. It reuses
// its result for a second, or longer if the queries are slow, so it can be called in a polling loop.
func (m *Monitor) Check(ctx context.Context, db DB) error {
	if start := time.Now(); !start.Before(m.expires) {
		m.result = m.checkOn(ctx, db)
		if m.result == nil || errors.Is(m.result, ErrOutOfOrder) {
			m.expires = start.Add(min(max(20*time.Since(start), time.Second), 30*time.Second))
		}
	}
	return m.result
}

// Invalidate makes the next Check query the database. Call it when the server may have changed.
func (m *Monitor) Invalidate() { m.expires = time.Time{} }

// checkOn does not wait for a pool that the program's own queries have filled.
func (m *Monitor) checkOn(ctx context.Context, db DB) error {
	if pool, ok := db.(*pgxpool.Pool); ok {
		return pgtx.WithConn(ctx, pool, func(conn *pgxpool.Conn) error { return m.check(ctx, conn) })
	}
	return m.check(ctx, db)
}

func (m *Monitor) check(ctx context.Context, db DB) error {
	var name string
	var cache int64
	if err := m.queryRow(ctx, db, catalogSQL, []any{m.table(), m.Column.Name}, &name, &cache); err != nil {
		return err
	}
	if cache > 1 {
		return m.outOfOrder(name, fmt.Sprintf("has a cache of %d instead of 1", cache), "order by {time}, {column}")
	}
	var cutoff *time.Time
	if err := m.queryRow(ctx, db, m.expand(cutoffSQL, name), m.Args, &cutoff); err != nil {
		return err
	}
	if cutoff != nil {
		m.cutoff = cutoff
	} else if m.cutoff != nil {
		if err := m.queryRow(ctx, db, m.expand(invertedSQL, name), m.Args, &m.cutoff); err != nil {
			return err
		}
	}
	if m.cutoff == nil {
		return nil
	}
	return m.outOfOrder(name, "fell behind the rows of its table, as it does after logical replication or a partial restore",
		"where {time} > {cutoff} order by {column}")
}

// outOfOrder returns the error for a faulty sequence. The clause selects and sorts the rows that
// need new values: setval alone would leave them in the wrong order.
func (m *Monitor) outOfOrder(name, cause, clause string) error {
	return fmt.Errorf("%w: sequence %s %s; as the owner of the table, run: %s",
		ErrOutOfOrder, name, cause, m.expand(fmt.Sprintf(repairSQL, clause), name))
}

func (m *Monitor) queryRow(ctx context.Context, db DB, sql string, args []any, dest ...any) error {
	var b pgx.Batch
	b.Queue(settingsSQL)
	b.Queue(sql, args...).QueryRow(func(r pgx.Row) error { return r.Scan(dest...) })
	if err := db.SendBatch(ctx, &b).Close(); err != nil {
		return fmt.Errorf("check the sequence of %s: %w", m.Column.Table, err)
	}
	return nil
}

func (m *Monitor) table() string { return pgtext.Table(m.Column.Schema, m.Column.Table) }

// expand fills in the placeholders of sql. name is the sequence's qualified name as the server quotes it.
func (m *Monitor) expand(sql, name string) string {
	where := "true"
	cutoff := ""
	if m.Where != "" {
		where = "(" + m.Where + ")"
	}
	if m.cutoff != nil {
		cutoff = "timestamptz '" + m.cutoff.UTC().Format(time.RFC3339Nano) + "'"
	}
	// A log escapes double quotes, so the statement can be copied from it only if it has none.
	table := m.table()
	if strings.HasPrefix(name, m.Column.Schema+".") {
		table = m.Column.Schema + "." + m.Column.Table
	}
	return strings.NewReplacer("{table}", table, "{column}", m.Column.Name, "{time}", m.Column.InsertedAt,
		"{indexed}", cmp.Or(m.Column.Indexed, m.Column.Name), "{sequence}", name, "{where}", where, "{cutoff}", cutoff).Replace(sql)
}

const (
	// The statistics of a queue table are usually stale, and would often lead to a scan of all its rows.
	settingsSQL = `select set_config('enable_seqscan', 'off', true), set_config('enable_sort', 'off', true), set_config('jit', 'off', true)`

	catalogSQL = `select name, seqcache
from pg_get_serial_sequence($1::text, $2::text) name join pg_catalog.pg_sequence on seqrelid = name::regclass`

	// A statement reads the sequence after it takes its snapshot, so a concurrent insert never matches.
	aboveSequence = `{indexed} > (select last_value - (not is_called)::int from {sequence})`

	// cutoffSQL returns null unless a selected row is above the sequence. The "order by" selects the index.
	cutoffSQL = `select case when (select true from {table} where {where} and ` + aboveSequence + ` order by {indexed} limit 1)
	then (select max({time}) from {table} where ` + aboveSequence + `) end`

	// invertedSQL returns the cutoff while a row inserted after it sorts before an older row.
	invertedSQL = `select case when min({column}) filter (where {time} > {cutoff}) < max({column}) filter (where {time} <= {cutoff})
	then {cutoff} end from {table} where {where}`

	repairSQL = `do $repair$ declare r tid; begin set local enable_seqscan = off; set local jit = off; lock table {table}; alter sequence {sequence} cache 1; ` +
		`perform setval(tableoid, greatest(last_value, (select max({column}) from {table}))) from {sequence}; ` +
		`for r in select ctid from {table} %s loop update {table} set {column} = default where ctid = r; end loop; end $repair$;`
)
