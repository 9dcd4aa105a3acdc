//go:build unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// The page states the promises, and the directory has their tests.
const (
	promisesPage = "docs/guarantees.md"
	promisesDir  = "test/promises"
)

// verdict is what a run has shown of a promise.
type verdict string

const (
	verdictNotRun verdict = "not run"
	verdictPartly verdict = "partly" // some cases passed, and the others were skipped
	verdictPassed verdict = "passed"
	verdictFailed verdict = "failed"
)

// promise is a section of promisesPage.
type promise struct {
	title, test string
	verdict     verdict
}

var promiseTest = regexp.MustCompile(`- Test: \[\x60(Test\w+)`)

// readPromises returns the promises in the order of their page.
func readPromises(root string) (promises []promise, err error) {
	page, err := os.ReadFile(filepath.Join(root, promisesPage))
	if err != nil {
		return nil, err
	}
	for _, section := range strings.Split(string(page), "\n### ")[1:] {
		title, text, _ := strings.Cut(section, "\n")
		match := promiseTest.FindStringSubmatch(text)
		if match == nil {
			return nil, fmt.Errorf("%s: the promise %q names no test: add a line that begins with \"- Test:\"", promisesPage, title)
		}
		promises = append(promises, promise{title: strings.TrimSpace(title), test: match[1], verdict: verdictNotRun})
	}
	return promises, nil
}

// verdictOf returns the result of a test. If -count repeats the test, one failure decides.
func verdictOf(test string, events []event) verdict {
	v := verdictNotRun
	for _, e := range events {
		if e.Test != test {
			continue
		}
		switch e.Action {
		case "run", "cont":
			v = verdictFailed // unless a result follows: a test that hangs has none
		case "pause", "skip":
			v = verdictNotRun
		case "pass":
			v = verdictPassed
		case "fail":
			return verdictFailed
		}
	}
	if v == verdictPassed {
		return verdictOfCases(test, events)
	}
	return v
}

// verdictOfCases qualifies a test that has passed, which it does even if all its subtests were skipped.
func verdictOfCases(test string, events []event) verdict {
	actions := map[string]bool{}
	for _, e := range events {
		if strings.HasPrefix(e.Test, test+"/") {
			actions[e.Action] = true
		}
	}
	switch {
	case !actions["pass"]:
		return verdictNotRun
	case actions["skip"]:
		return verdictPartly
	}
	return verdictPassed
}
