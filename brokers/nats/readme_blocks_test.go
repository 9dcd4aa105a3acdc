package nats_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestREADMEProgramsBookAPayment builds the blocks that are whole programs.
func TestREADMEQuotesCompiledCode(t *testing.T) {
	t.Parallel()
	read := func(name string) string {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		return string(text)
	}
	oneLine := func(code string) string { return strings.Join(strings.Fields(code), " ") }
	compiled := oneLine(read("example_test.go") + read("partition_test.go") + read("readme_excerpts_test.go"))
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(read("README.md"), -1)
	require.NotEmpty(t, blocks)
	for _, block := range blocks {
		code := block[1]
		if !strings.HasPrefix(code, "package main") {
			assert.True(t, strings.Contains(compiled, oneLine(code)), "this block is in no example or test:\n%s", code)
		}
	}
}
