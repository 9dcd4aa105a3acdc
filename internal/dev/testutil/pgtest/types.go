package pgtest

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// OwnTypesRemedy explains a result of [StatementsWithOwnTypes].
const OwnTypesRemedy = "cast these parameters through a built-in type: in the mode cache_describe, pgx sends a type's OID, " +
	"which changes when the database is moved behind a pooler"

// StatementsWithOwnTypes returns the prepared statements of conn that have a parameter whose type is not built in.
func StatementsWithOwnTypes(ctx context.Context, conn *pgx.Conn) ([]string, error) {
	rows, _ := conn.Query(ctx, `select statement from pg_prepared_statements
where exists (select from pg_type where oid = any (parameter_types::oid[]) and typnamespace <> 'pg_catalog'::regnamespace)`, pgx.QueryExecModeExec)
	return pgx.CollectRows(rows, pgx.RowTo[string]) // rows holds the error
}
