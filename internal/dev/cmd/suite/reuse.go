//go:build unix

package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/internal/dev/testutil/testsource"
)

// The cache of go test knows a test's program and flags, and the variables and files of its own module that it has read.
// This file adds what that cache cannot see: the servers, and the inputs of child processes.

// selectionFlag matches the flags with which the user decides which tests run.
var selectionFlag = regexp.MustCompile(`^--?(test\.)?(count|run|skip)(=|$)`)

// mayReuse reports whether the run may take passed results from the cache. CI and make test-full decide about releases.
func (o options) mayReuse() bool {
	return o.all && !checkout.CI() && !testmain.Full() && !slices.ContainsFunc(o.testFlags, selectionFlag.MatchString)
}

// fingerprint returns a word that changes with the servers, and with the variables that a TestMain may read.
func fingerprint(ctx context.Context) (string, error) {
	versions, err := servers.Versions(ctx)
	if err != nil {
		return "", err
	}
	variables := slices.DeleteFunc(os.Environ(), func(v string) bool { return !strings.HasPrefix(v, "ACKAFTER_") })
	slices.Sort(variables)
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, versions, variables))), nil
}

// hiddenInput matches the source of a test that runs go, git or make, or reads a page or a file outside of its package.
var hiddenInput = regexp.MustCompile(`"(go|git|make)"|subprocess\.Build\(|\.md"|"\.\.[/"]`)

// selections returns the flags for each run of go test that the package in dir needs. Together they run every test once.
// Only the tests without a hidden input are left to the cache, and none are if fingerprint is empty.
func selections(dir, fingerprint string) [][]string {
	always := []string{"-count=1"}
	if fingerprint == "" || inAny(dir, []string{"internal/dev"}) { // those tools themselves run programs
		return [][]string{always}
	}
	sources, err := readTests(dir)
	if err != nil {
		return [][]string{always} // go test reports the error
	}
	var hidden []string
	for test, source := range sources {
		if hiddenInput.MatchString(source) {
			hidden = append(hidden, test)
		}
	}
	slices.Sort(hidden)
	// The flags are part of the cache's key, and no test has the fingerprint as its name.
	cached := []string{"-skip=" + anyOf(append([]string{fingerprint}, hidden...))}
	switch len(hidden) {
	case len(sources):
		return [][]string{always}
	case 0:
		return [][]string{cached}
	}
	return [][]string{cached, append(always, "-run="+anyOf(hidden))}
}

func anyOf(names []string) string { return "^(" + strings.Join(names, "|") + ")$" }

// readTests returns the source of each test in dir.
func readTests(dir string) (map[string]string, error) {
	names, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, err
	}
	files := map[string]string{}
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		files[name] = string(text)
	}
	return testsource.ByTest(files)
}
