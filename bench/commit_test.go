package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// newCheckout returns a repository with one commit.
func newCheckout(t *testing.T) (root string) {
	t.Helper()
	root = t.TempDir()
	files := fstest.MapFS{
		"README.md":             {},
		"app.go":                {},
		"bench/go.mod":          {},
		"bench/results.json":    {},
		"docs/images/peers.svg": {},
		"migrations/001.sql":    {},
	}
	if err := os.CopyFS(root, files); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{
		"init",
		"add .",
		"-c user.name=test -c user.email=test@example.com commit --no-gpg-sign --no-verify -m first",
	} {
		if _, err := git(t.Context(), root, strings.Fields(command)...); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestOnlyCommittedCodeIsPublished(t *testing.T) {
	t.Parallel()
	for changed, allowed := range map[string]bool{
		"README.md":             true,
		"bench/results.json":    true,
		"docs/images/peers.svg": true,
		"app.go":                false,
		"bench/go.mod":          false,
		"migrations/001.sql":    false,
		"untracked.go":          false,
	} {
		t.Run(changed, func(t *testing.T) {
			t.Parallel()
			root := newCheckout(t)
			if err := os.WriteFile(filepath.Join(root, changed), []byte("changed"), 0o644); err != nil {
				t.Fatal(err)
			}
			commit, err := cleanCommit(t.Context(), filepath.Join(root, "bench"))
			if allowed && (err != nil || commit == "") {
				t.Errorf("got %q and %v, want a commit", commit, err)
			}
			if !allowed && (err == nil || !strings.Contains(err.Error(), changed)) {
				t.Errorf("got %q and %v, want an error that names the file", commit, err)
			}
		})
	}
}

func TestNothingIsPublishedWithoutARepository(t *testing.T) {
	t.Parallel()
	if commit, err := cleanCommit(t.Context(), t.TempDir()); err == nil {
		t.Errorf("got the commit %q, want an error", commit)
	}
}
