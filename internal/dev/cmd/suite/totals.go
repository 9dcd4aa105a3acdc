//go:build unix

package main

import (
	"slices"
	"strings"
)

// totals are the results of a run so far.
type totals struct {
	Passed, Failed int
	Reused         int // the packages with a result from the cache
	LeftToFull     int
	Failures       []string            // each a directory, and the names of its failed top-level tests
	Skips          map[string][]string // by reason, the directory of each skipped test
	LeftToAll      []string            // the directories that leave a test to make test-all
}

func (t *totals) fail(dir string, tests []string) {
	t.Failed += max(len(tests), 1) // a build error, a timeout or a leak fails no single test
	failure := dir
	for _, test := range tests {
		if !strings.Contains(test, "/") {
			failure += " " + test
		}
	}
	t.Failures = append(t.Failures, failure)
}

func (t *totals) skip(dir, reason string) {
	if t.Skips == nil {
		t.Skips = map[string][]string{}
	}
	t.Skips[reason] = append(t.Skips[reason], dir)
}

func (t *totals) leaveToAll(dir string) {
	if !slices.Contains(t.LeftToAll, dir) {
		t.LeftToAll = append(t.LeftToAll, dir)
	}
}

// empty reports whether the run has found no test at all.
func (t *totals) empty() bool {
	return t.Passed+t.Failed+t.LeftToFull+len(t.Skips)+len(t.LeftToAll) == 0
}
