package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A suite is the black-box tests of one package of a release.
type suite struct {
	module   string   // the directory of the unpacked release
	pkg      string   // relative to module, and to the working directory
	tests    string   // a pattern for go test -run
	expected []string // the tests that must fail
	hanging  []string // the tests that must not run
	verbose  bool     // print the output of every failure, also of an expected one
}

// run returns a summary, or an error with the output of each test that had an unexpected result.
func (s suite) run(ctx context.Context) (string, error) {
	if err := s.build(ctx); err != nil {
		return "", err
	}
	r := s.execute(ctx, s.tests)
	if s.verbose {
		for _, test := range r.with("fail") {
			fmt.Print(r.output[test])
		}
	}
	if err := s.verify(r); err != nil {
		return "", err
	}
	summary := fmt.Sprintf("%d passed, %d skipped, %d expected differences", len(r.with("pass")), len(r.with("skip")), len(s.expected)+len(s.hanging))
	return summary, nil
}

func (s suite) verify(r results) error {
	var problems []error
	for _, test := range r.unexpected(s.expected) {
		problems = append(problems, fmt.Errorf("%s failed:\n%s", test, r.output[test]))
	}
	for _, test := range s.expected {
		outcome := r.outcome[test]
		if outcome == "pass" || (outcome == "" && s.tests == "") {
			problems = append(problems, fmt.Errorf("%s is listed as a difference, but did not fail", test))
		}
	}
	if !r.finished {
		problems = append(problems, fmt.Errorf("the tests did not finish:\n%s", r.output[""]))
	}
	return errors.Join(problems...)
}

// exactPattern matches the named tests or subtests, but not their parents. go test splits a pattern at
// "|" before it splits at "/".
func exactPattern(tests []string) string {
	var patterns []string
	for _, test := range tests {
		patterns = append(patterns, "^"+strings.ReplaceAll(regexp.QuoteMeta(test), "/", "$/^")+"$")
	}
	return strings.Join(patterns, "|")
}

func (s suite) program() string { return filepath.Join(s.module, "released.test") }

func (s suite) build(ctx context.Context) error {
	library, err := os.Getwd()
	if err != nil {
		return err
	}
	if err := s.writeWorkspace(ctx, library); err != nil {
		return err
	}
	overlay, err := s.writeOverlay(library)
	if err != nil {
		return err
	}
	out, err := s.goCommand(ctx, "test", "-c", "-vet=off", "-ldflags=-s", "-overlay", overlay, "-o", s.program()).CombinedOutput()
	if err != nil {
		return fmt.Errorf("build the tests: %w\n%s", err, out)
	}
	return nil
}

// writeWorkspace joins the release with the library, and with the package's module if it has its own.
func (s suite) writeWorkspace(ctx context.Context, library string) error {
	modules := []string{s.module, library}
	if _, err := os.Stat(filepath.Join(s.pkg, "go.mod")); err == nil {
		modules = append(modules, filepath.Join(library, s.pkg))
	}
	if err := os.RemoveAll(filepath.Join(s.module, "go.work")); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "go", slices.Concat([]string{"-C", s.module, "work", "init"}, modules)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("create a workspace: %w\n%s", err, out)
	}
	return nil
}

// writeOverlay adds the package's export_test.go to the library, because released tests call its hooks.
func (s suite) writeOverlay(library string) (string, error) {
	replace := map[string]string{}
	hooks := filepath.Join(library, s.pkg, "export_test.go")
	if content, err := os.ReadFile(hooks); err == nil && !externalTest.Match(content) {
		replace[filepath.Join(library, s.pkg, "export_released.go")] = hooks
	}
	content, err := json.Marshal(map[string]map[string]string{"Replace": replace})
	if err != nil {
		return "", err
	}
	name := filepath.Join(s.module, "overlay.json")
	return name, writeFile(name, content)
}

func (s suite) execute(ctx context.Context, tests string) results {
	cmd := s.goCommand(ctx, "tool", "test2json", s.program(), "-test.v=test2json", "-test.timeout=20m", "-test.parallel=4",
		"-test.run="+tests, "-test.skip="+exactPattern(s.hanging))
	events, _ := cmd.CombinedOutput() // the events say more than the exit status
	return parseResults(events)
}

func (s suite) goCommand(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = filepath.Join(s.module, s.pkg)
	return cmd
}
