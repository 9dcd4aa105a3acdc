package otel_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/servers"
)

func TestManualsRuleForAPeriodicJob(t *testing.T) {
	t.Parallel()
	promtool := servers.RequireProgram(t, "promtool")
	block := regexp.MustCompile("```promql\n(.*periodic_last_success.*)\n").FindSubmatch(must(os.ReadFile("../docs/operating.md")))
	require.NotNil(t, block)
	cases := strings.ReplaceAll(string(must(os.ReadFile("testdata/job_rule.yml"))), "RULE", string(block[1]))
	path := filepath.Join(t.TempDir(), "cases.yml")
	require.NoError(t, os.WriteFile(path, []byte(cases), 0o600))

	output, err := exec.CommandContext(t.Context(), promtool, "test", "rules", path).CombinedOutput()
	require.NoError(t, err, "%s", output)
}
