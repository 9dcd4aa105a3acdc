package size

import (
	"os"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/ui"
)

// exempt lists the commands and pages that read no growing table.
var exempt = []string{
	"ackafter completion", "ackafter grants", "ackafter version",
	"ackafter rewinds confirm", "ackafter rewinds release", "ackafter rewinds skip",
	"ackafter staging", // it truncates tables, and reads only the heartbeats
	"ackafter ui",      // each page has a task
	"GET /refresh.js", "GET /select.js", "GET /style.css", "GET /submit.js",
}

// boundedTables lists the tables whose size depends only on the configuration.
var boundedTables = []string{"checkpoints", "features", "horizons", "outbox_leases", "pauses", "schema_version", "webhook_leases"}

func checkKnown(t *testing.T, name string) {
	t.Helper()
	withArguments := regexp.MustCompile("^" + regexp.QuoteMeta(name) + "($|[ ?])")
	hasTask := slices.ContainsFunc(tasks(), func(task task) bool { return withArguments.MatchString(task.name) })
	if !hasTask && !slices.Contains(exempt, name) {
		t.Errorf("%s is not measured: add it to tasks, or to exempt if it reads no growing table", name)
	}
}

func checkCommands(t *testing.T, cli string) {
	help, err := exec.CommandContext(t.Context(), cli, "help").Output()
	require.NoError(t, err)
	commands := regexp.MustCompile(`(?m)^  ([a-z-]+(?: [a-z-]+)?)`).FindAllStringSubmatch(string(help), -1)
	require.NotEmpty(t, commands)
	for _, match := range commands {
		checkKnown(t, "ackafter "+match[1])
	}
}

func TestEveryPageIsKnown(t *testing.T) {
	t.Parallel()
	handler, err := ui.New(pgtest.New(t).Pool, ui.Config{})
	require.NoError(t, err)
	routes := reflect.ValueOf(handler).Elem().FieldByName("routes") // an exported list would be permanent API
	require.NotZero(t, routes.Len())
	for path, route := range routes.Seq2() {
		checkKnown(t, "GET /"+path.String())
		if !route.FieldByName("post").IsNil() {
			checkKnown(t, "POST /"+path.String())
		}
	}
}

// The module otel cannot be imported here, but it takes its queries from package status.
func TestEveryGaugeIsKnown(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("../../otel/gauges.go")
	require.NoError(t, err)
	gauges := regexp.MustCompile(`name: +"(.+)"`).FindAllStringSubmatch(string(source), -1)
	require.NotEmpty(t, gauges)
	for _, match := range gauges {
		checkKnown(t, "gauge "+match[1])
	}
}

func TestEveryGrowingTableIsFilled(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	rows, _ := db.Query(t.Context(), "select tablename from pg_tables where schemaname = $1 and tablename <> all ($2)", db.Schema, boundedTables)
	tables, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(t, err)
	require.NotEmpty(t, tables)
	for _, table := range tables {
		isFilled := strings.Contains(fillSQL, "insert into "+table+" ") || strings.Contains(fillSQL, "insert into "+table+"\n")
		assert.True(t, isFilled, "add %s to testdata/fill.sql, or to boundedTables", table)
	}
}
