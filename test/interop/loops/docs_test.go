package loops

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// processFunc is the work of a program that does not use ackafter.
type processFunc func(ctx context.Context, body []byte) error

// The original programs only have to compile.
var _ = []any{onceBefore, kafkaGoBefore, amqpBefore, saramaBefore, franzBefore, watermillBefore}

func TestDocsShowTheTestedLoops(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("*_test.go")
	require.NoError(t, err)
	var source string
	for _, name := range files {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		source += string(text)
	}
	page, err := os.ReadFile("../../../docs/existing-service.md")
	require.NoError(t, err)
	recipes, err := os.ReadFile("../../../brokers/push/README.md")
	require.NoError(t, err)
	diffs := regexp.MustCompile("```diff\n([^`]*)").FindAllStringSubmatch(string(page)+string(recipes), -1)
	require.Len(t, diffs, 6)
	for _, diff := range diffs {
		require.LessOrEqual(t, strings.Count(diff[0], "\n+"), 11)
		for _, otherSide := range []byte("+-") {
			var body string
			for line := range strings.Lines(diff[1]) {
				if line[0] != otherSide {
					body += "\t" + line[1:]
				}
			}
			require.True(t, strings.Contains(source, "{\n"+body+"}\n"), "no function has this body:\n%s", body)
		}
	}
}
