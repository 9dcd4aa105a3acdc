package exampletest

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// RequireDiffSides requires that the first diff under a heading of a Markdown page shows a part of the
// file before and a part of the file after. Both should be compiled into the calling test. Whitespace is ignored.
func RequireDiffSides(t *testing.T, page, heading, before, after string) {
	t.Helper()
	read := func(path string) string {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		return string(text)
	}
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	diff := regexp.MustCompile(`(?s)# ` + regexp.QuoteMeta(heading) + "\\s.*?```diff(.*?)```").FindStringSubmatch(read(page))
	require.NotNil(t, diff, "%s has no diff under %q", page, heading)
	for file, otherSide := range map[string]string{before: `(?m)^(\+.*|-)`, after: `(?m)^(-.*|\+)`} {
		require.Contains(t, words(read(file)), words(regexp.MustCompile(otherSide).ReplaceAllString(diff[1], "")), file)
	}
}
