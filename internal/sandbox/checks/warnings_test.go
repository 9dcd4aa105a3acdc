package checks

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

// rows returns the name and description of each warning that pattern captures.
func rows(text, pattern string) (all []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, match[1]+": "+match[2])
	}
	return all
}

func TestReferenceListsEveryWarning(t *testing.T) {
	t.Parallel()
	table := read(t, "warnings.go")
	declared := rows(table, `warning = "(\w+)" +// (.+)`)
	require.Len(t, declared, strings.Count(table, "warning = "), "each warning needs a comment on what it finds")

	_, section, found := strings.Cut(read(t, "../../../consumer/consumertest/doc.go"), "# Warnings")
	require.True(t, found)
	section, _, _ = strings.Cut(section, "// # ")
	require.Equal(t, declared, rows(section, `//\t(\w+) +(.+)`))
}

// A string literal converts to a warning, so the compiler does not require the table.
func TestChecksTakeTheirNamesFromTheTable(t *testing.T) {
	t.Parallel()
	literal := regexp.MustCompile(`(Warning: +|warning\(|\.finding\(|unlessCertain\(.*, )"\w+"`)
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	for _, file := range files {
		require.Empty(t, literal.FindAllString(read(t, file), -1), file)
	}
}
