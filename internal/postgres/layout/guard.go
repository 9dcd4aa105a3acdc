package layout

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/internal/postgres/pgtext"
)

const (
	// recheckInterval is how long a connection relies on the result that the schema is protected, or
	// that the server cannot run Citus.
	recheckInterval = time.Minute

	// checkedKey, followed by the schema, is the key in a connection's CustomData for the time of that result.
	checkedKey = "ackafter layout "

	rejection = "ackafter: Citus would skip two-phase commit"
)

// A Guard keeps a transaction from committing without two-phase commit. [Check] cannot do that, because
// a table can be distributed while a program runs. A Guard is safe for concurrent use.
type Guard struct {
	// SQL must run after the handler and before the commit, if Due reports true. It fails if a table is
	// distributed and the schema is unprotected. Pass its result to Record, and its error to Explain.
	SQL string

	schema string
	key    string
}

// NewGuard returns the Guard for the tables in schema.
func NewGuard(schema string) Guard {
	// Plain SQL cannot raise an error, so this query casts the rejection to a boolean.
	onCitus := `select 'a'::pg_catalog.tsquery, (case when (` + unprotectedSQL(pgtext.Literal(schema)) + `) = '' then 'true'
	when not exists (select from pg_catalog.pg_dist_partition) then 'false'
	else '` + rejection + `' end)::boolean::text::pg_catalog.tsquery`
	// Only Citus can parse that query, so ts_rewrite runs it from a string, as in pgtx.ConfirmSQL.
	// Citus must be loaded when the server starts. Once it is, the extension can be created at any time.
	sql := `select case when pg_catalog.to_regclass('pg_catalog.pg_dist_partition') is null
	then pg_catalog.current_setting('citus.version', true) is null
	else pg_catalog.ts_rewrite('a'::pg_catalog.tsquery, ` + pgtext.Literal(onCitus) + `) = 'true'::pg_catalog.tsquery end`
	return Guard{SQL: sql, schema: schema, key: checkedKey + schema}
}

// Due reports whether the next commit on conn needs g.SQL. The first one always does, and so does the
// first one after an outage. On an unprotected Citus server, every commit does.
func (g Guard) Due(conn *pgconn.PgConn) bool {
	checked, ok := conn.CustomData()[g.key].(time.Time)
	return !ok || time.Since(checked) > recheckInterval
}

// Record stores the result of g.SQL, which reports whether distributing a table would be harmless.
func (g Guard) Record(conn *pgconn.PgConn, safe bool) {
	if safe {
		conn.CustomData()[g.key] = time.Now()
	}
}

// Explain returns an error that wraps [ErrUnsafe] and names the remedy if g.SQL caused err, and otherwise nil.
func (g Guard) Explain(err error) error {
	var pgErr *pgconn.PgError
	if !errors.As(err, &pgErr) || !strings.Contains(pgErr.Message, rejection) {
		return nil
	}
	return fmt.Errorf("%w: a table is distributed, and writes to schema %q do not force two-phase commit: %s", ErrUnsafe, g.schema, protectRemedy)
}
