package main

import (
	"os"
	"os/exec"
	"path/filepath"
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

func TestListedFilesBuildInAnotherModule(t *testing.T) {
	t.Parallel()
	files := findInREADME(t, `(?m)^\| \[\S+\]\((\S+)\) \|`)
	files = append(files, "../go.mod", "../go.sum") // with the same versions, the test needs no download
	module := t.TempDir()
	for _, file := range files {
		content, err := os.ReadFile(file)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(module, filepath.Base(file)), content, 0o644))
	}
	library, err := filepath.Abs("../../..")
	require.NoError(t, err)

	for _, args := range [][]string{
		{"mod", "edit", "-module", "shop", "-replace", "github.com/ackafter/ackafter=" + library},
		{"build", "-ldflags=-s"}, // a program without symbols links faster
	} {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir = module
		output, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", output)
	}
}
