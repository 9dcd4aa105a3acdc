package migrations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
)

// namesakePathsSQL selects a row if the schema $1 is missing, and the role of that name owns a table in public. The row
// has the search_path with which that role's sessions begin, and the one with which this session began if it belongs to
// the role. The current one is useless, because a migration sets its own.
const namesakePathsSQL = `select coalesce(
	(select pg_catalog.split_part(setting, '=', 2)
		from pg_catalog.pg_db_role_setting left join pg_catalog.pg_database d on d.oid = setdatabase, pg_catalog.unnest(setconfig) setting
		where setrole in (0, r.oid) and (setdatabase = 0 or datname = pg_catalog.current_database()) and setting like 'search_path=%'
		order by setrole desc, setdatabase desc limit 1),
	(select reset_val from pg_catalog.pg_settings where name = 'search_path' and source in ('configuration file', 'command line')),
	'"$user", public'),
	case when current_user = rolname then (select reset_val from pg_catalog.pg_settings where name = 'search_path') end
from pg_catalog.pg_roles r
where rolname = $1::text::name and not exists (select from pg_catalog.pg_namespace where nspname = rolname)
	and exists (select from pg_catalog.pg_tables where schemaname = 'public' and tableowner = rolname)`

// checkNewSchema returns an error if schema would hide the tables of the role that has its name. It must precede the
// creation of the schema, which does that harm even if the program then stops.
func checkNewSchema(ctx context.Context, db Queryer, schema string) error {
	var rolePath string
	var sessionPath *string
	err := db.QueryRow(ctx, namesakePathsSQL, pgx.QueryExecModeExec, schema).Scan(&rolePath, &sessionPath)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return nil
	case err != nil:
		return err
	case !precedesPublic(schema, rolePath):
		return nil
	case sessionPath != nil && !precedesPublic(schema, *sessionPath): // the service sets its path in its URL
		return nil
	}
	return pgerr.NewConfigError(fmt.Sprintf("the role %q has tables in public, and a schema of its name would make its migration tool create "+
		"them again, empty: choose another Schema, or first run this, and then RECONNECT on the console of any PgBouncer: "+
		"alter role %s set search_path = %s", schema, pgx.Identifier{schema}.Sanitize(), withoutNamesake(schema, rolePath)))
}

// withoutNamesake returns a role's search_path without the schema of its name. The role may need the other schemas.
func withoutNamesake(role, path string) string {
	var kept []string
	for element := range strings.SplitSeq(path, ",") {
		if name := strings.Trim(element, `" `); name != "$user" && name != role {
			kept = append(kept, strings.TrimSpace(element))
		}
	}
	return cmp.Or(strings.Join(kept, ", "), "public")
}

// precedesPublic reports whether a role's search_path has the schema of its name, and not after public.
func precedesPublic(role, path string) bool {
	for element := range strings.SplitSeq(path, ",") {
		switch strings.Trim(element, `" `) {
		case "$user", role:
			return true
		case "public":
			return false
		}
	}
	return false
}
