package migrationtools

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servicetest"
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

// inGuide returns the first group of a pattern's first match in the guide.
func inGuide(t *testing.T, pattern string) string {
	t.Helper()
	return inPage(t, "migrations.md", pattern)
}

func inPage(t *testing.T, name, pattern string) string {
	t.Helper()
	page, err := os.ReadFile("../../../docs/" + name)
	require.NoError(t, err)
	match := regexp.MustCompile(pattern).FindSubmatch(page)
	require.NotNil(t, match, "%s does not have %s", name, pattern)
	return string(match[1])
}

func withoutIndent(text string) string {
	return regexp.MustCompile(`(?m)^[ \t]+`).ReplaceAllString(text, "")
}

func TestTheGuidesCommandForABusyTableOutwaitsARequest(t *testing.T) {
	t.Parallel()
	s := beforeUpgrade(t, tools()["tern"], servicetest.Schema)
	request := readRequests(t, s)

	cmd := s.Shell(inGuide(t, "(?s)## Busy tables.*?```sh\n(.*?)```"))
	cmd.Env = append(cmd.Env, "file=../../../migrations/features/030_steps_uses.sql")
	cmd.Stderr = t.Output()
	require.NoError(t, cmd.Start())
	poll.Until(t, "psql has waited for longer than a migration does", func() bool {
		return len(s.Strings(`select query from pg_stat_activity
			where datname = current_database() and wait_event = 'relation' and query_start < now() - interval '2s'`)) == 1
	})
	require.NoError(t, request.Commit(t.Context()))
	require.NoError(t, cmd.Wait())

	s.Migrate()
	requireEverything(t, s)
	s.RequireIntact(servicetest.Tenants()...)
}

func TestTheGuidesRemedyForASchemaNamedLikeTheRole(t *testing.T) {
	t.Parallel()
	s := servicetest.WithoutLibrary(t, "")
	role := s.Strings(`select current_user::text`)[0]
	s.Schema = role
	s.Exec("create schema " + role) // as an earlier release did, because this one refuses to
	s.Migrate()
	s.LeaveWork()

	s.Exec(strings.ReplaceAll(inGuide(t, "`(alter role NAME [^`]+)`"), "NAME", role))
	s.Pool.Reset()

	s.Exec(`create table if not exists orders (tenant text, number int, amount bigint)`) // as the service's own tool would
	s.RequireIntact(servicetest.Tenants()...)
}
