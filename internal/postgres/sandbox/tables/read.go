// Package tables reads and compares the contents of PostgreSQL schemas.
package tables

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// Schema is all tables of a schema, with their rows.
type Schema []*Table

// Table is a snapshot of one table.
type Table struct {
	Name    string
	Columns []Column
	Rows    [][]string // in PostgreSQL's text format, with times in UTC
}

// Null represents SQL NULL. PostgreSQL text cannot contain this byte.
const Null = "\x00"

// Column is one column of a table.
type Column struct {
	Name string // qualified by the table: "ledger.id"
	// Key is set if the column is part of a primary key or unique index.
	Key bool
	// Default is set if the column has a default value.
	Default bool
	// Type is the PostgreSQL type name.
	Type string
}

const readColumns = `select c.relname, c.relname || '.' || a.attname, format_type(a.atttypid, null),
	a.atthasdef, exists (select from pg_index i where i.indrelid = c.oid and i.indisunique and a.attnum = any (i.indkey))
from pg_class c
join pg_attribute a on a.attrelid = c.oid and a.attnum > 0 and not a.attisdropped
where c.relnamespace = $1::text::regnamespace and c.relkind in ('r', 'p') and not c.relispartition
order by c.relname, a.attnum`

// Read returns a snapshot of schema. It changes session settings of conn and does not restore them.
func Read(ctx context.Context, conn *pgx.Conn, schema string) (Schema, error) {
	s, err := readTables(ctx, conn, schema)
	if err != nil || len(s) == 0 {
		return s, err
	}
	var sql strings.Builder
	sql.WriteString("set timezone = 'UTC'; set datestyle = 'ISO'; set intervalstyle = 'postgres'; set bytea_output = 'hex'; set extra_float_digits = 1")
	for _, t := range s {
		sql.WriteString("; select * from " + pgx.Identifier{schema, t.Name}.Sanitize())
	}
	results, err := conn.PgConn().Exec(ctx, sql.String()).ReadAll() // as text, in one round trip
	if err != nil {
		return nil, fmt.Errorf("read the tables: %w", err)
	}
	for i, t := range s {
		for _, values := range results[len(results)-len(s)+i].Rows {
			row := make([]string, len(values))
			for j, v := range values {
				row[j] = string(v)
				if v == nil {
					row[j] = Null
				}
			}
			t.Rows = append(t.Rows, row)
		}
	}
	return s, nil
}

func readTables(ctx context.Context, conn *pgx.Conn, schema string) (s Schema, err error) {
	rows, _ := conn.Query(ctx, readColumns, pgx.Identifier{schema}.Sanitize())
	var table string
	var c Column
	_, err = pgx.ForEachRow(rows, []any{&table, &c.Name, &c.Type, &c.Default, &c.Key}, func() error {
		if len(s) == 0 || s[len(s)-1].Name != table {
			s = append(s, &Table{Name: table})
		}
		t := s[len(s)-1]
		t.Columns = append(t.Columns, c)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the names of the tables: %w", err)
	}
	return s, nil
}

// Table returns the named table, or nil.
func (s Schema) Table(name string) *Table {
	for _, t := range s {
		if t.Name == name {
			return t
		}
	}
	return nil
}

// Has reports whether a row of the table has value in the given column.
func (s Schema) Has(table string, column int, value string) bool {
	t := s.Table(table)
	return t != nil && slices.ContainsFunc(t.Rows, func(row []string) bool { return row[column] == value })
}
