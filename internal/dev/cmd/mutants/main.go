// Mutants injects defects into the code, one at a time, and checks that a test catches each:
//
//	make mutants
//	make mutants MUTANTS='ack|commit'
//
// Mutations are applied to a copy of the working tree. A mutant that does not compile is an error,
// and so is a test that fails without the mutation too, or that fails with it only once.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// timeout limits each build and each run of tests.
const timeout = 4 * time.Minute

// parallelism exceeds a small machine's CPU count because many mutants cause a test to wait.
const parallelism = 3

// repeatAttempts is how many runs a catch gets to repeat itself. A test may need an unlucky order of
// events to expose a mutant.
const repeatAttempts = 3

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	only := flag.String("only", "", "run only mutants whose name matches this `regexp`")
	flag.Parse()
	if err := run(ctx, *only); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, only string) error {
	pattern, err := regexp.Compile(only)
	if err != nil {
		return fmt.Errorf("-only: %w", err)
	}
	todo := make(chan mutant, len(mutants))
	for _, m := range mutants {
		if pattern.MatchString(m.name) {
			todo <- m
		}
	}
	close(todo)
	tried := len(todo)
	if tried == 0 {
		return fmt.Errorf("no mutant matches %q", only)
	}
	var caught atomic.Int32
	var trees sync.WaitGroup
	errs := make([]error, min(parallelism, tried))
	for i := range errs {
		trees.Go(func() { errs[i] = tryAll(ctx, todo, &caught) })
	}
	trees.Wait()
	fmt.Printf("%d mutants, %d of them caught\n", tried, caught.Load())
	return errors.Join(errs...)
}

// tryAll tests mutants from todo in a private copy of the working tree.
func tryAll(ctx context.Context, todo <-chan mutant, caught *atomic.Int32) error {
	tree, err := os.MkdirTemp("", "ackafter-mutants-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(tree) }()
	if err := copyTree(".", tree); err != nil {
		return err
	}
	var survivors []error
	for m := range todo {
		began := time.Now()
		by, err := m.try(ctx, tree)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			survivors = append(survivors, fmt.Errorf("%s: %w", m.name, err))
			by = "NOT CAUGHT: " + err.Error()
		} else {
			caught.Add(1)
		}
		fmt.Printf("%-62s %5.1fs  %s\n", m.name, time.Since(began).Seconds(), by)
	}
	return errors.Join(survivors...)
}

// mutant is a deliberate defect and the tests that must catch it.
type mutant struct {
	name     string // what is broken
	file     string
	old, new string // old must occur exactly once in the file
	pkg      string // a package path, or "module " and a package directory in a nested module
	tests    string // as for go test -run
}

// try returns the name of the first test that fails with the mutation. That test must pass without
// the mutation and then fail with it again, so that a broken server or an intermittent test cannot
// count as a catch.
func (m mutant) try(ctx context.Context, tree string) (by string, err error) {
	by, err = m.testMutated(ctx, tree, m.tests)
	if err != nil {
		return "", err
	}
	if out, err := m.test(ctx, tree, m.narrowedTo(by)); err != nil {
		return "", fmt.Errorf("the tests also fail without the mutation: %w: %.1000s", err, out)
	}
	for range repeatAttempts {
		if _, err = m.testMutated(ctx, tree, m.narrowedTo(by)); err == nil {
			return by, nil
		}
	}
	return "", fmt.Errorf("%s failed only once: %w", by, err)
}

// narrowedTo returns a pattern for go test -run that repeats the failure, and as little else as possible.
func (m mutant) narrowedTo(failure string) string {
	if !strings.HasPrefix(failure, "Test") || strings.Contains(m.tests, "/") {
		return m.tests
	}
	return "^" + failure + "$"
}

// testMutated applies the mutation, runs the tests that match pattern, and restores the file.
func (m mutant) testMutated(ctx context.Context, tree, pattern string) (by string, err error) {
	path := filepath.Join(tree, m.file)
	code, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	if n := bytes.Count(code, []byte(m.old)); n != 1 {
		return "", fmt.Errorf("%q occurs %d times in %s: update the mutant", m.old, n, m.file)
	}
	if err := os.WriteFile(path, bytes.Replace(code, []byte(m.old), []byte(m.new), 1), 0o644); err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.WriteFile(path, code, 0o644)) }()

	// If only a test's subprocess imports the mutated package, a compile error would look like a
	// failing test.
	ownTests := filepath.Dir(m.file) == filepath.Clean(m.pkg)
	if filepath.Ext(path) == ".go" && !ownTests {
		if err := compile(ctx, filepath.Dir(path)); err != nil {
			return "", err
		}
	}
	return firstFailure(m.test(ctx, tree, pattern))
}

func compile(ctx context.Context, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "go", "list", "-C", dir, "-export", ".").CombinedOutput()
	if err != nil {
		return fmt.Errorf("it does not compile: %w: %.300s", err, out)
	}
	return nil
}

// test runs the tests of the mutant's package that match pattern, and returns their output.
func (m mutant) test(ctx context.Context, tree, pattern string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	pkg := m.pkg
	dir := tree
	if module, ok := strings.CutPrefix(pkg, "module "); ok {
		pkg = "."
		dir = filepath.Join(tree, module)
	}
	// Most of a mutant's time is compilation, and the optimizer takes a third of that.
	cmd := exec.CommandContext(ctx, "go", "test", "-vet=off", "-gcflags=-N -l", "-ldflags=-s",
		"-count=1", "-failfast", "-timeout", "90s", "-run", pattern, pkg)
	cmd.Dir = dir
	return cmd.CombinedOutput()
}

// firstFailure names the test that failed in the output of go test.
func firstFailure(out []byte, err error) (string, error) {
	switch {
	case err == nil:
		return "", errors.New("the tests pass")
	case bytes.Contains(out, []byte("[build failed]")), bytes.Contains(out, []byte("[setup failed]")):
		return "", fmt.Errorf("it does not compile: %.300s", out)
	}
	for line := range strings.Lines(string(out)) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "--- FAIL: "); ok {
			return strings.Fields(name)[0], nil
		}
	}
	if bytes.Contains(out, []byte("panic: test timed out")) {
		return "a test that hangs", nil
	}
	if bytes.Contains(out, []byte("panic: ")) {
		return "a panic", nil
	}
	return "", fmt.Errorf("no test has failed: %.300s", out)
}

// copyTree copies what a build needs.
func copyTree(from, to string) error {
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		target := filepath.Join(to, path)
		switch {
		case d.IsDir() && path != from && (strings.HasPrefix(name, ".") || name == "bin"):
			return filepath.SkipDir
		case d.IsDir():
			return os.MkdirAll(target, 0o755)
		case !d.Type().IsRegular():
			return nil
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(target, data, 0o644)
	})
}
