package migrationtools

import (
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/poll"
	"github.com/ackafter/ackafter/internal/testutil/servers"
	"github.com/ackafter/ackafter/migrations"
)

// Each Go snippet of the guide is code of a test or an example, word for word but for the indentation.
func TestTheGuideShowsCodeThatRuns(t *testing.T) {
	t.Parallel()
	var code strings.Builder
	for _, pattern := range []string{"*_test.go", "../../../migrations/example_test.go"} {
		names, err := filepath.Glob(pattern)
		require.NoError(t, err)
		for _, name := range names {
			text, err := os.ReadFile(name)
			require.NoError(t, err)
			code.WriteString(withoutIndent(string(text)))
		}
	}
	guide, err := os.ReadFile("../../../docs/migrations.md")
	require.NoError(t, err)
	snippets := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(string(guide), -1)
	require.NotEmpty(t, snippets)
	for _, snippet := range snippets {
		require.Contains(t, code.String(), withoutIndent(snippet[1]))
	}
}

func TestTheGuidesCommandForPsqlMakesEverything(t *testing.T) {
	t.Parallel()
	database := newDatabase(t)
	address, err := url.Parse(pgtest.URL(t))
	require.NoError(t, err)
	address.Path = database.Database
	guide, err := os.ReadFile("../../../docs/migrations.md")
	require.NoError(t, err)

	servers.RequireProgram(t, "psql")
	cmd := exec.CommandContext(testContext(t), "/bin/sh", "-c", regexp.MustCompile(`(?m)^for file in .*psql.*$`).FindString(string(guide)))
	cmd.Dir, cmd.Env = "../../..", append(os.Environ(), "DATABASE_URL="+address.String())
	out, err := cmd.CombinedOutput()

	require.NoError(t, err, "%s", out)
	requireEverything(t, pool(t, database), "")
}

func withoutIndent(text string) string {
	return regexp.MustCompile(`(?m)^[ \t]+`).ReplaceAllString(text, "")
}

func TestTheGuidesCommandForABusyTableOutwaitsARequest(t *testing.T) {
	t.Parallel()
	servers.RequireProgram(t, "psql")
	ctx, database := testContext(t), newDatabase(t)
	db := pool(t, database)
	address, err := url.Parse(pgtest.URL(t))
	require.NoError(t, err)
	address.Path = database.Database
	guide, err := os.ReadFile("../../../docs/migrations.md")
	require.NoError(t, err)
	const blocked = "../../../migrations/features/030_steps_uses.sql"
	files, err := filepath.Glob("../../../migrations/sql/*.sql")
	require.NoError(t, err)
	features, err := filepath.Glob("../../../migrations/features/*.sql")
	require.NoError(t, err)
	for _, file := range append(files, features[:slices.Index(features, blocked)]...) {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		up, _, _ := strings.Cut(string(text), "---- create above")
		_, err = db.Exec(ctx, up)
		require.NoError(t, err, file)
	}
	request, err := db.Begin(ctx)
	require.NoError(t, err)
	defer func() { _ = request.Rollback(ctx) }()
	_, err = request.Exec(ctx, "select from ackafter.api_idempotency")
	require.NoError(t, err)

	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", regexp.MustCompile(`(?m)^sed .*lock_timeout.*$`).FindString(string(guide)))
	cmd.Env = append(os.Environ(), "DATABASE_URL="+address.String(), "file="+blocked)
	require.NoError(t, cmd.Start())
	poll.Until(t, "psql has waited for longer than a migration does", func() bool {
		const sql = `select from pg_stat_activity where datname = current_database() and wait_event = 'relation' and query_start < now() - interval '2s'`
		tag, err := db.Exec(ctx, sql)
		return err == nil && tag.RowsAffected() == 1
	})
	require.NoError(t, request.Commit(ctx))
	require.NoError(t, cmd.Wait())

	require.NoError(t, migrations.Apply(ctx, db, migrations.Config{Strict: true}))
	requireEverything(t, db, "")
}
