package sharding

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/runtest"
	"github.com/ackafter/ackafter/internal/testutil/servicetest"
)

// inSection returns the first group of each match of pattern in the section "Moving a tenant".
func inSection(t *testing.T, pattern string) (found []string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/sharding.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "### Moving a tenant")
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(section, -1) {
		found = append(found, match[1])
	}
	require.NotEmpty(t, found, pattern)
	return found
}

func movedTables(t *testing.T) []string {
	return inSection(t, `create temporary view \w+ as select \* from (\w+)`)
}

func TestEveryTableMovesOrIsListedAsStaying(t *testing.T) {
	t.Parallel()
	named := movedTables(t)
	for _, cell := range inSection(t, "(?m)^\\| (`\\w+`(?:, `\\w+`)*) \\|") {
		named = append(named, strings.Split(strings.ReplaceAll(cell, "`", ""), ", ")...)
	}
	db := pgtest.New(t)
	rows, _ := db.Query(t.Context(), "select tablename from pg_tables where schemaname = $1", db.Schema)
	tables, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(t, err)
	require.ElementsMatch(t, tables, named, "add a new table to the scripts of docs/sharding.md, or to its list of tables that stay")
}

// moveAcme does steps 4 to 6 of the manual.
func moveAcme(t *testing.T, from, to *servicetest.Service) {
	t.Helper()
	dir := t.TempDir()
	files := inSection(t, "(?m)^`(\\w+\\.sql)` ")
	scripts := inSection(t, "(?s)```sql\n(.*?)```")
	require.Len(t, scripts, len(files))
	for i, file := range files {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(scripts[i]), 0o600))
	}
	run := func(shard *servicetest.Service, command string, env ...string) {
		t.Helper()
		cmd := shard.Shell(command)
		cmd.Dir = dir
		cmd.Env = append(cmd.Env, env...)
		output, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", output)
	}
	for table, columns := range map[string]string{"orders": "tenant, number, amount", "effects": "tenant, name"} {
		run(from, `psql "$DATABASE_URL" -c "\copy (select `+columns+` from `+table+` where tenant = 'acme') to rows.tsv"`)
		run(to, `psql "$DATABASE_URL" -c "\copy `+table+` (`+columns+`) from rows.tsv"`)
	}
	command := strings.Join(inSection(t, "(?s)```sh\n(.*?)```"), "")
	run(from, command, "file=export.sql")
	run(to, command, "file=import.sql")
	run(from, command, "file=delete.sql")
	from.Exec(`delete from orders where tenant = 'acme'; delete from effects where tenant = 'acme'`)
}

// failOrders delivers ms to the service's consumer, whose handler fails.
func failOrders(t *testing.T, s *servicetest.Service, ms []*consumer.Message) {
	t.Helper()
	config := servicetest.Billing(nil).RunnerConfig()
	store, err := inbox.NewWithConfig(s.Pool, inbox.Config{Schema: s.Schema})
	require.NoError(t, err)
	config.Inbox = store
	config.Attempts = 1
	config.Handler = consumer.HandlerFunc[pgx.Tx](func(context.Context, pgx.Tx, *consumer.Message) error { return assert.AnError })
	runtest.Drain(t, config, ms...)
}

// Guarantee: C9.
func TestMovingATenant(t *testing.T) {
	t.Parallel()
	from := newShard(t, servicetest.New(t))
	to := newShard(t, servicetest.NewShard(t))
	failOrders(t, from.Service, orders(0, 4, servicetest.Tenants()...))
	for _, tenant := range servicetest.Tenants() {
		from.Exec(`insert into {schema}.webhook_receipts (source, message_id, payload_hash) values ('shop', $1 || '/1001', '')`, tenant)
		from.Exec(`insert into {schema}.entity_versions (subscriber_id, entity, version) values ('billing', $1 || '/1001', 1)`, tenant)
	}
	addStep := func(scopeID string, originID, originTenant string) {
		from.Exec(`insert into {schema}.steps (scope, scope_id, step, state, call_key, revision, finished_at, origin_id, origin_tenant)
			values ('orders', $1, 'ship', 'done', $1, 1, now(), nullif($2, ''), nullif($3, ''))`, scopeID, originID, originTenant)
	}
	addStep("of a message", "4:acme/shipment-1001", "")
	addStep("acme/of a scope", "", "")
	addStep("acme/of a request whose key stays", "key", "support")
	addStep("of a message whose ID is the tenant's name", "acme", "")
	addStep("in a named scope", "a command without the tenant", "")
	from.Exec(`update {schema}.steps set scope = 'acme/orders' where scope_id = 'in a named scope'`)
	before := map[string][]string{}
	rowsOf := func(s *shard, table string) []string {
		return s.Strings(`select (to_jsonb(r) - 'seq' - 'sequence')::text from {schema}.` + table + ` r`)
	}
	for _, table := range movedTables(t) {
		before[table] = rowsOf(from, table)
	}

	moveAcme(t, from.Service, to.Service)

	for table, rows := range before {
		require.NotEmpty(t, rowsOf(to, table), table)
		require.NotEmpty(t, rowsOf(from, table), table)
		require.ElementsMatch(t, rows, slices.Concat(rowsOf(from, table), rowsOf(to, table)), table)
	}
	require.ElementsMatch(t, []string{"of a message", "acme/of a scope", "in a named scope"},
		to.Strings(`select scope_id from {schema}.steps where step = 'ship'`))
	to.RequireIntact(servicetest.Acme)
	from.RequireIntact(servicetest.AcmeEU)

	source := memory.New()
	start(t, source, map[string]string{servicetest.Acme: "1", servicetest.AcmeEU: "0"}, from, to)
	source.Publish(orders(0, 6, servicetest.Tenants()...)...) // a full replay, and two new messages
	to.await(t, orders(0, 6, servicetest.Acme))
	from.await(t, orders(0, 6, servicetest.AcmeEU))
}
