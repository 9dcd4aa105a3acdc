package main

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// results are the outcomes of one run of a test program.
type results struct {
	outcome  map[string]string // by test: pass, fail, skip, or run if it did not finish
	output   map[string]string // by test; the empty name has the output of the program itself
	finished bool              // whether the program reached the end of its tests
}

// parseResults reads the events that go tool test2json prints.
func parseResults(events []byte) results {
	r := results{outcome: map[string]string{}, output: map[string]string{}}
	for line := range bytes.Lines(events) {
		var event struct{ Action, Test, Output string }
		if json.Unmarshal(line, &event) != nil {
			r.output[""] += string(line)
			continue
		}
		r.output[event.Test] += event.Output
		if event.Test == "" {
			r.finished = r.finished || event.Output == "PASS\n" || event.Output == "FAIL\n"
		} else if slices.Contains([]string{"run", "pass", "fail", "skip"}, event.Action) {
			r.outcome[event.Test] = event.Action
		}
	}
	return r
}

// with returns the sorted names of the tests that have one of the outcomes.
func (r results) with(outcomes ...string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.outcome)), func(test string) bool {
		return !slices.Contains(outcomes, r.outcome[test])
	})
}

// unexpected returns the failed tests that are not listed, by themselves or through a parent.
// It leaves out a test that has a failed subtest.
func (r results) unexpected(expected []string) []string {
	failed := r.with("fail", "run")
	return slices.DeleteFunc(slices.Clone(failed), func(test string) bool {
		listed := slices.ContainsFunc(expected, func(e string) bool { return test == e || isSubtest(test, e) })
		return listed || slices.ContainsFunc(failed, func(other string) bool { return isSubtest(other, test) })
	})
}

func isSubtest(test, parent string) bool { return strings.HasPrefix(test, parent+"/") }
