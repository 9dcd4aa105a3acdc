// Package indexes builds the indexes that migrations add to existing tables, without blocking writes.
//
// A migration is one transaction, in which CREATE INDEX blocks writes until it has read the whole
// table. The statement therefore runs only if the table is small ([Guard]). Afterwards, [Build]
// creates whichever indexes are [Missing], concurrently. A query must be correct without such an
// index, so it cannot be unique.
package indexes

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
)

// SmallTable is the size in bytes below which a migration builds an index in its own transaction.
// That takes milliseconds, whereas a concurrent build waits for every older transaction.
const SmallTable = 1000000

// Index is an index that a migration adds to a table of an earlier migration.
type Index struct {
	Name, Table string
	Definition  string // the text after the table's name
}

// createsIndex applies to a file as it is embedded, with the default schema. An indented statement
// already has its guard.
var createsIndex = regexp.MustCompile(`(?m)^(\t*)create index (?:if not exists )?(\w+) on ackafter\.(\w+)\s+([^;]+);`)

// Parse returns the indexes that the up part of a migration adds to tables that it does not create.
func Parse(up string) []Index {
	var found []Index
	for _, match := range createsIndex.FindAllStringSubmatch(up, -1) {
		if !creates(up, match[3]) {
			found = append(found, Index{Name: match[2], Table: match[3], Definition: match[4]})
		}
	}
	return found
}

func creates(up, table string) bool {
	return strings.Contains(up, "create table ackafter."+table+" (")
}

// Guard rewrites the up part of a migration so that it builds each index of [Parse] only if the table
// is small. New files contain this guard, which protects the users of migration tools too. Files up
// to 019 were released without it.
func Guard(up string) string {
	return createsIndex.ReplaceAllStringFunc(up, func(statement string) string {
		match := createsIndex.FindStringSubmatch(statement)
		if match[1] != "" || creates(up, match[3]) {
			return statement
		}
		return fmt.Sprintf(`do $index$ begin
	if pg_catalog.pg_relation_size(pg_catalog.pg_typeof(null::ackafter.%s)::pg_catalog.text) operator(pg_catalog.<) %d then
		%s
	end if;
end $index$;`, match[3], SmallTable, statement)
	})
}

// CreateSQL returns the statement that builds i concurrently.
func (i Index) CreateSQL(schema string) string {
	return fmt.Sprintf("create index concurrently if not exists %s on %s %s",
		i.Name, pgtext.Table(schema, i.Table), strings.Join(strings.Fields(i.Definition), " "))
}

// DropSQL returns the statement that removes i concurrently.
func (i Index) DropSQL(schema string) string {
	return "drop index concurrently if exists " + pgtext.Table(schema, i.Name)
}

// Gap is an index that queries cannot use yet.
type Gap struct {
	Index
	Invalid bool // it exists, because a build is running or was interrupted
	Owned   bool // the current role owns the table, and so may build the index
}

const missingSQL = `select wanted.n, i.oid is not null, pg_catalog.pg_has_role(t.relowner, 'usage')
from rows from (pg_catalog.unnest($2::pg_catalog.text[]), pg_catalog.unnest($3::pg_catalog.text[])) with ordinality as wanted (name, tablename, n)
join pg_catalog.pg_namespace s on s.nspname operator(pg_catalog.=) $1::pg_catalog.name
join pg_catalog.pg_class t on t.relnamespace operator(pg_catalog.=) s.oid and t.relname operator(pg_catalog.=) wanted.tablename
left join pg_catalog.pg_class i on i.relnamespace operator(pg_catalog.=) s.oid and i.relname operator(pg_catalog.=) wanted.name
left join pg_catalog.pg_index x on x.indexrelid operator(pg_catalog.=) i.oid
where x.indisvalid is not true
order by wanted.n`

// Missing returns those of wanted that are absent or invalid in schema. It needs no privileges.
func Missing(ctx context.Context, db pgrole.Querier, schema string, wanted []Index) ([]Gap, error) {
	var names, tables []string
	for _, i := range wanted {
		names = append(names, i.Name)
		tables = append(tables, i.Table)
	}
	rows, err := db.Query(ctx, missingSQL, pgx.QueryExecModeExec, schema, names, tables)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (Gap, error) {
		var gap Gap
		var n int
		if err := row.Scan(&n, &gap.Invalid, &gap.Owned); err != nil {
			return Gap{}, err
		}
		gap.Index = wanted[n-1]
		return gap, nil
	})
}
