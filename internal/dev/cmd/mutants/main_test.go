package main

import (
	"os"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// newTree returns a module in which TestN requires lib.N to be 1, TestBroken always fails, and
// TestIntermittent fails in its first run.
func newTree(t *testing.T) string {
	tree := t.TempDir()
	require.NoError(t, os.CopyFS(tree, fstest.MapFS{
		"go.mod":     {Data: []byte("module m")},
		"lib/lib.go": {Data: []byte("package lib; const N = 1")},
		"m_test.go": {Data: []byte(`package m; import ("os"; "testing"; "m/lib")
func TestN(t *testing.T) { if lib.N != 1 { t.Fail() } }
func TestBroken(t *testing.T) { t.Fail() }
func TestIntermittent(t *testing.T) { if os.Mkdir("ran", 0o700) == nil { t.Fail() } }`)},
	}))
	return tree
}

func TestFailureThatTheMutationCausesCountsAsCaught(t *testing.T) {
	t.Parallel()
	m := mutant{file: "lib/lib.go", old: "1", new: "2", pkg: ".", tests: "TestN"}
	by, err := m.try(t.Context(), newTree(t))
	require.NoError(t, err)
	require.Equal(t, "TestN", by)
}

func TestCompileErrorDoesNotCountAsCaught(t *testing.T) {
	t.Parallel()
	m := mutant{file: "lib/lib.go", old: "1", new: "undefined", pkg: ".", tests: "TestN"}
	_, err := m.try(t.Context(), newTree(t))
	require.ErrorContains(t, err, "does not compile")
}

func TestBrokenTestDoesNotCountAsCaught(t *testing.T) {
	t.Parallel()
	m := mutant{file: "lib/lib.go", old: "1", new: "2", pkg: ".", tests: "Broken"}
	_, err := m.try(t.Context(), newTree(t))
	require.ErrorContains(t, err, "also fail without the mutation")
}

func TestIntermittentFailureDoesNotCountAsCaught(t *testing.T) {
	t.Parallel()
	m := mutant{file: "lib/lib.go", old: "1", new: "2", pkg: ".", tests: "Intermittent"}
	_, err := m.try(t.Context(), newTree(t))
	require.ErrorContains(t, err, "failed only once")
}
