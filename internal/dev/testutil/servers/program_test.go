//go:build unix

package servers

import (
	"os"
	"path/filepath"
	"testing"
)

func TestNewestIn(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	for _, version := range []string{"9", "15", "13"} {
		dir := filepath.Join(root, version, "bin")
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "initdb"), nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := newestIn([]string{"/nowhere", filepath.Join(root, "*", "bin")}, "initdb"), filepath.Join(root, "15", "bin", "initdb"); got != want {
		t.Errorf("newestIn = %q, want %q", got, want)
	}
	if got := newestIn([]string{root}, "initdb"); got != "" {
		t.Errorf("newestIn = %q, want nothing", got)
	}
}
