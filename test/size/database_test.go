package size

import (
	_ "embed"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/restore/replay"
	"github.com/ackafter/ackafter/internal/tables/timeline"
	"github.com/ackafter/ackafter/migrations"
)

//go:embed testdata/fill.sql
var fillSQL string

// emptySQL deletes all data. In this order, failed_messages precedes processed_messages, to which it refers.
const emptySQL = `do $$ declare name text; begin
	for name in select tablename from pg_tables where schemaname = 'ackafter' and tablename not in ('features', 'schema_version') order by 1 loop
		execute 'delete from ackafter.' || name;
	end loop;
end $$`

// statistics says what the planner knows about the tables.
type statistics string

const (
	fresh         statistics = "fresh statistics"
	ofEmptyTables statistics = "statistics of empty tables"
	ofEarlierData statistics = "statistics of earlier data"
)

// database is the only database of a server that logs every executed plan.
type database struct {
	url  string
	pool *pgxpool.Pool
	log  *os.File
	size int    // the number of rows of each kind
	cli  string // the path of the program
}

func newDatabase(t *testing.T, cli string, size int, stats statistics) *database {
	t.Helper()
	dir := t.TempDir()
	server, err := servers.StartPostgreSQL(t.Context(), dir, servers.PostgreSQLConfig{Settings: map[string]string{
		"autovacuum":                         "off",
		"max_parallel_workers_per_gather":    "0", // each worker would log its part of a plan again
		"shared_preload_libraries":           "auto_explain",
		"auto_explain.log_analyze":           "on",
		"auto_explain.log_buffers":           "on",
		"auto_explain.log_timing":            "off",
		"auto_explain.log_format":            "json",
		"auto_explain.log_nested_statements": "on", // such as the check of a foreign key
	}})
	servers.Require(t, err)
	t.Cleanup(func() { require.NoError(t, server.Close()) })

	db := &database{url: server.URL(), pool: pgtest.Pool(t, server.URL()), size: size, cli: cli}
	t.Cleanup(db.pool.Close)
	db.log, err = os.Open(filepath.Join(dir, "postgresql.log"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.log.Close()) })

	require.NoError(t, migrations.Apply(t.Context(), db.pool, migrations.Config{}))
	db.fill(t, stats)
	db.exec(t, "alter database postgres set auto_explain.log_min_duration = 0")
	db.pool.Reset()
	return db
}

// fill loads the data. The statistics are repeatable, because analyze takes no random sample of up to 30,000 rows.
func (db *database) fill(t *testing.T, stats statistics) {
	t.Helper()
	sql := withNightlyRun(fillSQL)
	current := strings.NewReplacer("{n}", strconv.Itoa(db.size), "{restored}", replay.StepError).Replace(sql)
	earlier := strings.NewReplacer("{n}", "30", "'billing'", "'audit'", "'shipping'", "'mail'", "'jobs'", "'cron'").Replace(sql)
	scripts := map[statistics][]string{
		fresh:         {current, "vacuum analyze"},
		ofEmptyTables: {earlier, emptySQL, "vacuum analyze", current}, // some tables keep their pages, and then seem to stay empty
		ofEarlierData: {earlier, "analyze", emptySQL, current},
	}
	for _, script := range scripts[stats] {
		db.exec(t, script)
	}
}

// nightlyRun is the ID of an operation that grows with the data.
const nightlyRun = "00000000-0000-8000-8000-000000000001"

// withNightlyRun fills in that ID, and the hashes by which the timeline is searched.
func withNightlyRun(sql string) string {
	term := func(value string) string { return strconv.Itoa(int(timeline.Term(value))) }
	return strings.NewReplacer(
		"{run}", nightlyRun,
		"{term of run}", term(nightlyRun),
		"{term of tick}", term("tick"),
		"{term of tenant-1}", term("tenant-1"),
	).Replace(sql)
}

func (db *database) exec(t *testing.T, sql string) {
	t.Helper()
	_, err := db.pool.Exec(t.Context(), sql)
	require.NoError(t, err)
}

// run runs a task, checks its output, and returns its statements.
func (db *database) run(t *testing.T, task task) []statement {
	t.Helper()
	output := task.run(t, db)
	statements := readStatements(t, db.log)
	require.Regexp(t, strings.ReplaceAll(task.want, "{n}", strconv.Itoa(db.size)), strings.ReplaceAll(output, ",", ""))
	require.NotEmpty(t, statements, "the server has logged no plan")
	return statements
}
