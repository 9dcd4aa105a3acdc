//go:build unix

package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/ackafter/ackafter/internal/testutil/testmain"
)

// summary prints and counts results. add is safe for concurrent use.
type summary struct {
	out     io.Writer
	verbose bool // print the output of tests that pass, too
	noSkips bool
	noRace  bool // -race was requested but is unavailable

	mu                      sync.Mutex
	passed, failed, skipped int
	leftToFull              int // not counted as skipped
	failedPackages          []string
	skips                   map[string][]string // by reason, the package of each skipped test
}

// event is a line of go test -json.
type event struct{ Action, Test, Output string }

func (s *summary) add(r result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	events := decode(r.events)
	ok := r.err == nil
	quiet := map[string]bool{}
	lastLog := map[string]string{}
	for _, e := range events {
		switch {
		case e.Test == "":
		case e.Action == "output":
			if m := logLine.FindStringSubmatch(e.Output); m != nil {
				lastLog[e.Test] = m[1]
			}
		case e.Action == "pass":
			s.passed++
			quiet[e.Test] = true
		case e.Action == "skip" && lastLog[e.Test] == testmain.LeftToFull:
			s.leftToFull++
			quiet[e.Test] = true
		case e.Action == "skip":
			s.addSkip(r.dir, cmp.Or(lastLog[e.Test], "no reason given"))
			quiet[e.Test] = !s.noSkips
			ok = ok && !s.noSkips
		case e.Action == "fail":
			s.failed++
		}
	}
	s.print(r, events, quiet, ok)
}

// logLine matches the first line of a message from t.Log or t.Skip.
var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.*)`)

func (s *summary) addSkip(dir, reason string) {
	if s.skips == nil {
		s.skips = map[string][]string{}
	}
	s.skipped++
	s.skips[reason] = append(s.skips[reason], dir)
}

func (s *summary) printSkips() {
	if s.noRace {
		fmt.Fprintln(s.out, "SKIPPED: the race detector needs cgo and a C compiler (apt install gcc libc6-dev; xcode-select --install)")
	}
	for _, reason := range slices.Sorted(maps.Keys(s.skips)) {
		dirs := slices.Sorted(slices.Values(s.skips[reason]))
		fmt.Fprintf(s.out, "SKIPPED: %s\n\t%d in %s\n", reason, len(dirs), strings.Join(slices.Compact(dirs), ", "))
	}
}

func (s *summary) print(r result, events []event, quiet map[string]bool, ok bool) {
	// go test attributes the report of a data race to the test that printed last, which may have passed.
	hasRace := bytes.Contains(r.events, []byte("WARNING: DATA RACE"))
	for _, e := range events {
		if s.verbose || hasRace || (!ok && !quiet[e.Test]) {
			fmt.Fprint(s.out, e.Output)
		}
	}
	verdict := "ok  "
	if !ok {
		verdict = "FAIL"
		s.failedPackages = append(s.failedPackages, r.dir)
	}
	fmt.Fprintf(s.out, "%s\t%-40s\t%5.1fs\t%5.1fs of processor time\n", verdict, r.dir, r.wall.Seconds(), r.cpu.Seconds())
}

// close prints the totals and reports whether the run passed.
func (s *summary) close() bool {
	s.printSkips()
	if s.leftToFull > 0 {
		fmt.Fprintf(s.out, "%d slow tests are left to make test-full\n", s.leftToFull)
	}
	if len(s.failedPackages) > 0 {
		fmt.Fprintln(s.out, "FAIL:", strings.Join(s.failedPackages, " "))
	}
	fmt.Fprintf(s.out, "%d passed, %d failed, %d skipped\n", s.passed, s.failed, s.skipped)
	return len(s.failedPackages) == 0
}

func decode(lines []byte) (events []event) {
	for line := range bytes.Lines(lines) {
		var e event
		if json.Unmarshal(line, &e) != nil {
			e = event{Output: string(line)} // output of the go command
		}
		events = append(events, e)
	}
	return events
}
