// Package searchpath detects that the library's schema has displaced a service's own schema in a role's search_path.
//
// The default search_path begins with the role's name. If the library creates a schema of that name, the service's
// migration tool finds no version table there, and creates all tables again. The service then sees none of its rows.
package searchpath

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/migrations"
)

// libraryTables tells the library's tables from those of a service.
const libraryTables = "api_idempotency begun_attempts checkpoints discarded_messages duplicate_ages entity_versions failed_messages " +
	"features horizons operator_actions outbox outbox_leases outbox_scheduled pauses periodic_jobs processed_messages redeliveries " +
	"retention schema_version step_uses steps timeline two_phase webhook_deliveries webhook_leases webhook_receipts worker_activity workers"

// displacedSQL selects the role, a table of it that comes after the schema $1 in its search_path, and that path without $1.
// $2 has the library's tables.
//
// If $1 has only those, the result is a table that the role owns, or one that it may read and that the library's hides.
// If $1 has others too, the service may keep them there on purpose. The result is then only a table that exists twice
// in the way that the default search_path causes.
const displacedSQL = `with tables as (
	select c.oid, relname, nspname, pg_catalog.pg_get_userbyid(relowner) = current_user as owned
	from pg_catalog.pg_class c
	join pg_catalog.pg_namespace n on n.oid = relnamespace
	where pg_catalog.current_schema() = $1::text::name and nspname = any (pg_catalog.current_schemas(false))
		and nspname <> 'pg_catalog' and relkind in ('r', 'p') and not relispartition
		and not exists (select from pg_catalog.pg_depend
			where classid = 'pg_catalog.pg_class'::regclass and objid = c.oid and deptype = 'e')
), ours as (
	select relname, relname = any ($2::text[]::name[]) as of_library from tables where nspname = $1::text::name
)
select current_user::text, nspname::text, relname::text,
	pg_catalog.array_to_string(array(select pg_catalog.quote_ident(s) from pg_catalog.unnest((pg_catalog.current_schemas(false))[2:]) s), ', ')
from tables left join ours using (relname)
where nspname <> $1::text::name and case
	when exists (select from ours where not of_library) then owned and not of_library and current_user = $1::text::name
	else owned or (of_library and pg_catalog.has_table_privilege(tables.oid, 'select'))
end
order by of_library is null, nspname, relname limit 1`

// Warning returns the danger and its remedy if schema comes before the tables of db's role in its search_path, and
// otherwise "". It returns no error, because this check must never stop a program. It prepares no statement.
func Warning(ctx context.Context, db migrations.Queryer, schema string) string {
	var role, displaced, table, path string
	row := db.QueryRow(ctx, displacedSQL, pgx.QueryExecModeExec, schema, strings.Fields(libraryTables))
	if err := row.Scan(&role, &displaced, &table, &path); err != nil {
		return ""
	}
	return fmt.Sprintf("the library's schema %q comes before %q in the search_path of the role %q, so tables such as %q can be hidden, "+
		"and your migration tool can create them again, empty: first move any tables or rows of your own out of that schema, "+
		"and then take it out of the search_path, as with: alter role %s set search_path = %s",
		schema, displaced, role, table, pgx.Identifier{role}.Sanitize(), path)
}
