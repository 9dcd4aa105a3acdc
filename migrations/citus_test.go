package migrations_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/migrations"
	"github.com/ackafter/ackafter/outbox"
)

func TestEveryChangeOfAnEventForcesTwoPhaseCommitUnderAPublication(t *testing.T) {
	t.Parallel()
	apply := func(t *testing.T, db *pgtest.DB) {
		require.NoError(t, migrations.Apply(t.Context(), db.Pool, migrations.Config{Schema: db.Schema}))
	}
	for name, install := range map[string]func(*testing.T, *pgtest.DB){
		"Citus first": func(t *testing.T, db *pgtest.DB) {
			db.MustExec(t, pgtest.CitusCatalog)
			eachFile(t, db.Schema, func(file, sql string) {
				_, err := db.Exec(t.Context(), sql)
				require.NoError(t, err, file)
			})
		},
		"tables first": func(t *testing.T, db *pgtest.DB) {
			apply(t, db)
			db.MustExec(t, pgtest.CitusCatalog)
			apply(t, db)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, db := t.Context(), emptyDatabase(t)
			install(t, db)
			db.MustExec(t, "create publication everything for all tables")
			assert.Zero(t, db.Int(t, `select count(*) from pg_class c where relnamespace = '%s'::regnamespace and relkind = 'r'
				and relreplident <> 'f' and not exists (select from pg_index where indrelid = c.oid and indisprimary)`),
				"a table without a replica identity rejects updates and deletes")

			w := outbox.Writer{Schema: db.Schema}
			due := time.Now().Add(time.Hour)
			for change, do := range map[string]func(pgx.Tx) (bool, error){
				"Write":      func(tx pgx.Tx) (bool, error) { return true, w.Write(ctx, tx, outbox.Event{Topic: "t"}) },
				"schedule":   func(tx pgx.Tx) (bool, error) { return true, w.Write(ctx, tx, outbox.Event{Topic: "t", NotBefore: due}) },
				"Reschedule": func(tx pgx.Tx) (bool, error) { return w.Reschedule(ctx, tx, "reminder", due) },
				"Cancel":     func(tx pgx.Tx) (bool, error) { return w.Cancel(ctx, tx, "reminder") },
			} {
				db.MustExec(t, "insert into %s.two_phase values (1)")
				require.NoError(t, pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
					_, err := do(tx)
					return err
				}), change)
				assert.Zero(t, db.Int(t, "select count(*) from %s.two_phase"), "%s must write to two_phase", change)
			}
		})
	}
}

func TestOnlyAStrictCallInsistsOnTheSetupOfCitus(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), emptyDatabase(t)
	var log strings.Builder
	cfg := migrations.Config{Schema: db.Schema, LockTimeout: 300 * time.Millisecond, Logger: slog.New(slog.NewTextHandler(&log, nil))}
	require.NoError(t, migrations.Apply(ctx, db.Pool, migrations.Config{Schema: db.Schema}))
	db.MustExec(t, pgtest.CitusCatalog)
	writer, err := db.Begin(ctx)
	require.NoError(t, err)
	defer func() { _ = writer.Rollback(ctx) }()
	_, err = writer.Exec(ctx, db.SQL("delete from %s.processed_messages"))
	require.NoError(t, err)

	require.NoError(t, migrations.Apply(ctx, db.Pool, cfg))
	require.Regexp(t, "WARN.*without the setup of Citus", log.String())
	cfg.Strict = true
	require.ErrorContains(t, migrations.Apply(ctx, db.Pool, cfg), "enable_citus")
}
