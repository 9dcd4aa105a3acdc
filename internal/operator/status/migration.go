package status

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// waitingMigrationSQL selects the file of a migration that waits in the schema $1. $2 is pgtx.WaitingMigration. Such a transaction
// has read the table schema_version. pg_locks is read only if a session has that name.
const waitingMigrationSQL = `select substr(application_name, length($2::text) + 1) from pg_catalog.pg_stat_activity a
where datname = current_database() and starts_with(application_name, $2::text)
	and exists (select from pg_catalog.pg_locks l
		where l.pid = a.pid and relation = to_regclass(quote_ident($1::text) || '.schema_version') offset 0)
limit 1`

const migrationAdvice = "If a backup is running, wait for it. Otherwise `ackafter pause` the consumers with slow handlers until the " +
	"migration has run; see docs/migrations.md#busy-tables."

// migration reports a migration that waits for a table.
func (r *reader) migration(ctx context.Context) {
	var allowed bool
	r.each(ctx, `select has_table_privilege('pg_catalog.pg_stat_activity', 'select') and has_table_privilege('pg_catalog.pg_locks', 'select')`,
		nil, []any{&allowed}, nil)
	if !allowed {
		return
	}
	var file string
	r.each(ctx, waitingMigrationSQL, []any{r.schema, pgtx.WaitingMigration}, []any{&file}, func() {
		r.status.add(Finding{
			Level:   Warning,
			Code:    MigrationWaiting,
			Subject: "migration",
			Text:    fmt.Sprintf("%q waits for a table that other transactions use, and each of its tries delays the workers", file),
			Advice:  migrationAdvice,
		})
	})
}

// withWaitingMigration adds a waiting migration to the error of a read. It is the likely cause, because the read has either
// queued behind it, or has missed what it will add.
func withWaitingMigration(ctx context.Context, pool *pgxpool.Pool, schema string, err error) error {
	s := &Status{}
	_ = pgtx.ReadOnly(ctx, pool, func(tx pgx.Tx) error { // after a failure, there is no finding to add
		r := &reader{tx: tx, schema: schema, status: s}
		r.migration(ctx)
		return r.err
	})
	if len(s.Findings) == 0 {
		return err
	}
	return fmt.Errorf("%w. The migration %s. %s", err, s.Findings[0].Text, s.Findings[0].Advice)
}
