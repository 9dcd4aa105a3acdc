package pgrole

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// Catalog is a snapshot of some tables of one schema: which exist, their columns, and the current
// role's privileges on them. Sequences count as tables. The zero value has no tables. A Catalog is
// safe for concurrent use.
type Catalog struct {
	schema string
	role   string
	quoted string // the schema's name as SQL needs it
	usage  bool   // the role may use the schema, or the schema does not exist
	tables map[string]table
}

type table struct {
	quoted     string
	columns    []string
	privileges []string // such as "select", or "update (state)" if the role has it only for columns
	filtered   bool     // row-level security applies to the role
	unlogged   []string // the qualified names of the table or its partitions, if they are unlogged
}

// catalogSQL returns one row for each requested table that exists, or a row without a name if none
// does. It joins the catalog, because to_regclass fails without USAGE on the schema, and can miss a
// concurrent commit.
const catalogSQL = `select pg_catalog.quote_ident(current_user), pg_catalog.quote_ident($1::text),
	pg_catalog.has_schema_privilege(n.oid, 'usage') is not false,
	coalesce(c.relname::text, ''), coalesce(pg_catalog.quote_ident(c.relname), ''),
	array(select attname::text from pg_catalog.pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped),
	array(select p from pg_catalog.unnest('{select,insert,update,delete}'::text[]) p where pg_catalog.has_table_privilege(c.oid, p)
		union all
		select p || ' (' || attname || ')' from pg_catalog.unnest('{select,insert,update}'::text[]) p, pg_catalog.pg_attribute
		where attrelid = c.oid and attacl is not null and not attisdropped and pg_catalog.has_column_privilege(c.oid, attnum, p)),
	pg_catalog.row_security_active(c.oid) is true,
	array(with recursive tree (oid) as (select c.oid union select inhrelid from tree join pg_catalog.pg_inherits on inhparent = tree.oid)
		select pg_catalog.format('%s.%I', relnamespace::regnamespace, relname) from tree join pg_catalog.pg_class using (oid)
		where relkind = 'r' and relpersistence = 'u' order by relname)
from (select) as always
left join pg_catalog.pg_namespace n on n.nspname = $1::text::name
left join pg_catalog.pg_class c on c.relnamespace = n.oid and c.relname = any ($2::text[]::name[])`

// ReadCatalog describes the given tables of schema in one round trip. It needs no privileges, takes
// no table locks and prepares no statement. A missing schema or table is not an error.
func ReadCatalog(ctx context.Context, db Querier, schema string, tables ...string) (Catalog, error) {
	c := Catalog{schema: schema, tables: map[string]table{}}
	rows, err := db.Query(ctx, catalogSQL, pgx.QueryExecModeExec, schema, tables)
	if err != nil {
		return Catalog{}, err
	}
	var name string
	var t table
	_, err = pgx.ForEachRow(rows, []any{&c.role, &c.quoted, &c.usage, &name, &t.quoted, &t.columns, &t.privileges, &t.filtered, &t.unlogged}, func() error {
		if name != "" {
			c.tables[name] = t
		}
		return nil
	})
	if err != nil {
		return Catalog{}, err
	}
	return c, nil
}

// HasTable reports whether table exists.
func (c Catalog) HasTable(table string) bool {
	_, exists := c.tables[table]
	return exists
}

// HasColumn reports whether table exists and has column.
func (c Catalog) HasColumn(table, column string) bool {
	return slices.Contains(c.tables[table].columns, column)
}

// Can reports whether table exists and the role has privilege on it. The privilege is either for the
// whole table, such as "update", or for one column, such as "update (state)", which must exist.
func (c Catalog) Can(privilege, table string) bool {
	onTable, _, _ := strings.Cut(privilege, " ")
	held := c.tables[table].privileges
	return c.hasSubject(privilege, table) && (slices.Contains(held, privilege) || slices.Contains(held, onTable))
}

// hasSubject reports whether the table or column exists to which privilege applies.
func (c Catalog) hasSubject(privilege, table string) bool {
	if _, column, found := strings.Cut(privilege, " "); found {
		return c.HasColumn(table, strings.Trim(column, "()"))
	}
	return c.HasTable(table)
}

// Allows reports whether [Catalog.Can] is true for every privilege in g.
func (c Catalog) Allows(g Grants) bool {
	for table := range g {
		for _, privilege := range g.On(table) {
			if !c.Can(privilege, table) {
				return false
			}
		}
	}
	return true
}

// Filtered reports whether row-level security applies to the role on table, so that a statement can
// silently miss rows.
func (c Catalog) Filtered(table string) bool { return c.tables[table].filtered }
