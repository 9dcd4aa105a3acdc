package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// Both shops pass their tests in another module, with the files that their READMEs list.
// make check-install sets ACKAFTER_SHOP_VERSION, to begin with an empty go.mod and install that version.
func TestCopiedShopsPassTheirTests(t *testing.T) {
	t.Parallel()
	testmain.SkipIfQuick(t)
	databaseURL := pgtest.URL(t)
	for name, dir := range map[string]string{"saved cards": ".", "hosted": "hosted"} {
		t.Run(name, func(t *testing.T) {
			module := t.TempDir()
			runGo := func(args ...string) string {
				cmd := exec.CommandContext(t.Context(), "go", args...)
				cmd.Dir = module
				cmd.Env = append(os.Environ(), "GOWORK=off", "DATABASE_URL="+databaseURL)
				output, err := cmd.CombinedOutput()
				require.NoError(t, err, "%s", output)
				return string(output)
			}
			copyFiles(t, module, listedFiles(t, dir)...)
			if dir == "." {
				removeDemo(t, filepath.Join(module, "main.go"))
			}
			version := os.Getenv("ACKAFTER_SHOP_VERSION")
			if version != "" {
				runGo("mod", "init", "shop")
				runGo("get", "github.com/ackafter/ackafter@"+version)
				runGo("mod", "tidy")
			} else {
				library, err := filepath.Abs("../..")
				require.NoError(t, err)
				copyFiles(t, module, "go.mod", "go.sum") // with the same versions, the test needs no download
				runGo("mod", "edit", "-module", "shop", "-replace", "github.com/ackafter/ackafter="+library)
			}
			// The other tests of this module already run the same code, so an ordinary run selects few cases.
			args := []string{"test", "-v", "-count=1", "-ldflags=-s"}
			if version == "" && !testmain.Full() {
				args = append(args, "-run=TestRequestsUnderFaults/place|TestWhatStripeCollects")
			}
			require.Contains(t, runGo(args...), "--- PASS")
		})
	}
}

// listedFiles returns the files to which the section "Copying it" of a README links.
func listedFiles(t *testing.T, dir string) (files []string) {
	readme, err := os.ReadFile(filepath.Join(dir, "README.md"))
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(readme), "\n## Copying it\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, link := range regexp.MustCompile(`\]\((\w+\.(?:go|sql))\)`).FindAllStringSubmatch(section, -1) {
		files = append(files, filepath.Join(dir, link[1]))
	}
	return files
}

func copyFiles(t *testing.T, dir string, files ...string) {
	for _, file := range files {
		content, err := os.ReadFile(file)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, filepath.Base(file)), content, 0o644))
	}
}

// removeDemo edits main.go as the README says.
func removeDemo(t *testing.T, path string) {
	source, err := os.ReadFile(path)
	require.NoError(t, err)
	demo := regexp.MustCompile(`(?s)\tif stripeKey == "" {.*?\n\t}\n|\t"(os/signal|syscall)"\n`)
	require.NoError(t, os.WriteFile(path, demo.ReplaceAll(source, nil), 0o644))
}
