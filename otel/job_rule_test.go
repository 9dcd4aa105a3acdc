package otel_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

func TestManualsRuleForAPeriodicJob(t *testing.T) {
	t.Parallel()
	block := regexp.MustCompile("```promql\n(.*periodic_last_success.*)\n").FindSubmatch(must(os.ReadFile("README.md")))
	require.NotNil(t, block)
	testRules(t, "testdata/job_rule.yml", "RULE", string(block[1]))
}

// testRules runs the cases of a file in the simulated time of promtool, after replacing each placeholder by its text.
func testRules(t *testing.T, file string, placeholdersAndTexts ...string) {
	t.Helper()
	promtool := servers.RequireProgram(t, "promtool")
	cases := strings.NewReplacer(placeholdersAndTexts...).Replace(string(must(os.ReadFile(file))))
	path := filepath.Join(t.TempDir(), "cases.yml")
	require.NoError(t, os.WriteFile(path, []byte(cases), 0o600))

	output, err := exec.CommandContext(t.Context(), promtool, "test", "rules", path).CombinedOutput()
	require.NoError(t, err, "%s", output)
}
