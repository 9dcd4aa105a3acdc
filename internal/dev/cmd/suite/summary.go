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

	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// summary prints and counts results. add is safe for concurrent use.
type summary struct {
	out          io.Writer
	verbose      bool // print the output of tests that pass, too
	noSkips      bool
	noRace       bool // -race was requested but is unavailable
	quick        bool // the run is make test
	promisesOnly bool // it runs no other package than promisesDir
	planned      int  // how many jobs the run has

	mu       sync.Mutex
	finished int
	totals   totals
	costs    []result  // without their events
	promises []promise // empty unless the run includes promisesDir
}

// event is a line of go test -json.
type event struct{ Action, Test, Output string }

func (s *summary) add(r result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	events := decode(r.events)
	ok := r.err == nil
	var failed []string
	quiet := map[string]bool{}
	lastLog := map[string]string{}
	for _, e := range events {
		switch {
		case e.Test == "":
			if strings.Contains(e.Output, "\t(cached)") {
				s.totals.Reused++
			}
		case e.Action == "output":
			if m := logLine.FindStringSubmatch(e.Output); m != nil {
				lastLog[e.Test] = m[1]
			}
		case e.Action == "pass":
			s.totals.Passed++
			quiet[e.Test] = true
		case e.Action == "skip":
			allowed := s.addSkip(r.dir, lastLog[e.Test])
			quiet[e.Test] = allowed
			ok = ok && allowed
		case e.Action == "fail":
			failed = append(failed, e.Test)
		}
	}
	if r.dir == promisesDir {
		for i, p := range s.promises {
			s.promises[i].verdict = verdictOf(p.test, events)
		}
	}
	s.finished++
	s.costs = append(s.costs, result{dir: r.dir, cpu: r.cpu})
	if !ok {
		s.totals.fail(r.dir, failed)
	}
	s.print(r, events, quiet, ok)
}

// addSkip counts a skipped test, and reports whether the run may still pass.
func (s *summary) addSkip(dir, reason string) (allowed bool) {
	switch reason {
	case testmain.LeftToAll:
		s.totals.leaveToAll(dir)
	case testmain.LeftToFull:
		s.totals.LeftToFull++
	case testmain.NoHistory:
		s.totals.skip(dir, reason)
	default:
		s.totals.skip(dir, cmp.Or(reason, "no reason given"))
		return !s.noSkips
	}
	return true
}

// logLine matches the first line of a message from t.Log or t.Skip.
var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.*)`)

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
	}
	fmt.Fprintf(s.out, "%s %3d/%d  %-36s %6.1fs %6.1fs CPU\n", verdict, s.finished, s.planned, r.dir, r.wall.Seconds(), r.cpu.Seconds())
}

// progress prints a line between the results.
func (s *summary) progress(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.out, format+"\n", args...)
}

// close prints the totals and reports whether the run passed.
func (s *summary) close() bool {
	t := s.totals
	s.printLargest()
	if t.Reused > 0 {
		fmt.Fprintf(s.out, "Packages with reused results: %d; TEST_FLAGS=-count=1 runs every test again\n", t.Reused)
	}
	if s.noRace {
		fmt.Fprintln(s.out, "SKIPPED: the race detector needs cgo and a C compiler (apt install gcc libc6-dev; xcode-select --install)")
	}
	skipped := 0
	for _, reason := range slices.Sorted(maps.Keys(t.Skips)) {
		dirs := slices.Sorted(slices.Values(t.Skips[reason]))
		skipped += len(dirs)
		fmt.Fprintf(s.out, "SKIPPED: %s\n\t%d in %s\n", reason, len(dirs), strings.Join(slices.Compact(dirs), ", "))
	}
	if s.quick {
		s.printLeftToAll()
	}
	if t.LeftToFull > 0 {
		fmt.Fprintf(s.out, "Left to make test-full: %d slow tests\n", t.LeftToFull)
	}
	for _, failure := range t.Failures {
		fmt.Fprintln(s.out, "FAIL:", failure)
	}
	if t.empty() {
		fmt.Fprintln(s.out, "FAIL: no test has run: check the -run pattern in TEST_FLAGS")
	}
	s.printPromises()
	fmt.Fprintf(s.out, "%d passed, %d failed, %d skipped\n", t.Passed, t.Failed, skipped) // .ci/run reads this line
	return t.Failed == 0 && !t.empty()
}

// largestShown is the number of packages whose cost a long run repeats at its end.
const largestShown = 10

func (s *summary) printLargest() {
	if len(s.costs) <= largestShown {
		return
	}
	slices.SortFunc(s.costs, func(a, b result) int { return cmp.Compare(b.cpu, a.cpu) })
	fmt.Fprintln(s.out, "The largest packages, in CPU seconds without the shared servers:")
	for _, r := range s.costs[:largestShown] {
		fmt.Fprintf(s.out, "  %7.1f  %s\n", r.cpu.Seconds(), r.dir)
	}
}

func (s *summary) printPromises() {
	if len(s.promises) == 0 {
		return
	}
	fmt.Fprintf(s.out, "The promises of %s:\n", promisesPage)
	for _, p := range s.promises {
		fmt.Fprintf(s.out, "  %-8s %s\n", p.verdict, p.title)
	}
	if slices.ContainsFunc(s.promises, func(p promise) bool { return p.verdict == verdictPartly }) {
		fmt.Fprintln(s.out, "partly: some cases passed, and the others were skipped for the reasons above")
	}
}

func (s *summary) printLeftToAll() {
	if s.promisesOnly {
		fmt.Fprintln(s.out, "Only the promises were selected. make test PACKAGES=./... runs the library's tests, and make test-all those of the other modules too.")
		return
	}
	fmt.Fprintln(s.out, "Left to make test-all:")
	fmt.Fprintln(s.out, "\tthe race detector and the other modules")
	fmt.Fprintln(s.out, "\tthe remaining system, interop and documentation tests in test/, the examples and the development tools")
	if dirs := slices.Sorted(slices.Values(s.totals.LeftToAll)); len(dirs) > 0 {
		fmt.Fprintln(s.out, "\tfurther variants, and the tests that need PgBouncer or a private broker, in", strings.Join(dirs, ", "))
	}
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
