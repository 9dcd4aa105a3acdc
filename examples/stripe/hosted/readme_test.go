package main

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// findInREADME returns the first group of each match of pattern, which must match at least once.
func findInREADME(t *testing.T, pattern string) []string {
	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	var found []string
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(readme), -1) {
		found = append(found, match[1])
	}
	require.NotEmpty(t, found, "README.md should match %s", pattern)
	return found
}
