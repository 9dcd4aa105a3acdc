//go:build unix

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// result is the test outcome for one server version. Subtests are not counted.
type result struct {
	version string
	passed  int
	failed  []string // tests, and packages
}

func (r *result) ok() bool { return r.passed > 0 && len(r.failed) == 0 }

func (r *result) summary() string {
	if len(r.failed) > 0 {
		return fmt.Sprintf("%d passed, **failed**: %s", r.passed, strings.Join(r.failed, ", "))
	}
	return fmt.Sprint(r.passed, " passed")
}

// goTest runs the tests in each package's directory, which may belong to a nested module.
func (r *result) goTest(ctx context.Context, packages []string, pattern string, tags ...string) error {
	for _, dir := range packages {
		cmd := exec.CommandContext(ctx, "go", "test", "-json", "-count=1", "-vet=off", "-parallel=6", "-timeout=30m",
			"-tags", strings.Join(tags, ","), "-run", pattern, ".")
		cmd.Dir = dir
		cmd.Stderr = os.Stderr
		events, err := cmd.Output()
		before := len(r.failed)
		r.count(events, os.Stdout)
		if err != nil && len(r.failed) == before {
			return fmt.Errorf("go test in %s: %w", dir, err)
		}
	}
	return nil
}

// count tallies go test -json events and prints the output of failures. A skip counts as a failure,
// unless the test is left to make test-full.
func (r *result) count(events []byte, w io.Writer) {
	printed := map[string][]string{}
	leftToFull := map[string]bool{} // by test or subtest
	for line := range bytes.Lines(events) {
		var e struct{ Action, Package, Test, Output string }
		if json.Unmarshal(line, &e) != nil {
			continue
		}
		test, _, sub := strings.Cut(e.Test, "/")
		name := strings.TrimSpace(path.Base(e.Package) + " " + test)
		switch e.Action {
		case "build-output":
			fmt.Fprint(w, e.Output)
		case "output":
			printed[name] = append(printed[name], e.Output)
			if strings.Contains(e.Output, testmain.LeftToFull) {
				leftToFull[e.Test] = true
			}
		case "pass":
			if test != "" && !sub {
				r.passed++
			}
		case "fail", "skip":
			if leftToFull[e.Test] {
				continue
			}
			fmt.Fprint(w, strings.Join(printed[name], ""))
			delete(printed, name)
			if !slices.Contains(r.failed, name) {
				r.failed = append(r.failed, name)
			}
		}
	}
}

// writeRow replaces the row of one target in the page's table.
func writeRow(page, name string, r result, day time.Time) error {
	text, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	lines := strings.Split(string(text), "\n")
	start := "| `" + name + "` |"
	i := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, start) })
	if i < 0 {
		return fmt.Errorf("%s has no row that begins with %s: add one", page, start)
	}
	lines[i] = fmt.Sprintf("%s %s | %s | %s |", start, r.version, r.summary(), day.Format(time.DateOnly))
	return os.WriteFile(page, []byte(strings.Join(lines, "\n")), 0o644)
}
