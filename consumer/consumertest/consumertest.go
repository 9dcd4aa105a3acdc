package consumertest

import (
	"net/url"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/ackafter/ackafter/internal/sandbox"
)

// Run handles c.Messages without faults and then once per fault, and fails the test unless every run
// leaves the same rows, events and steps. The faults, listed in the package documentation, run as parallel
// subtests. Run returns when all have finished.
//
// A failure report shows the fault, the differing rows, the likely cause and a command to rerun it.
//
// Run needs PostgreSQL; see Case.DatabaseURL. Crash faults execute the calling test again in a child
// process and kill it, so code before the call of Run also executes there.
func Run(t *testing.T, c Case) {
	t.Helper()
	if err := c.validate(); err != nil {
		t.Fatalf("consumertest: %v", err)
	}
	c.Messages = withDefaultIDs(c.Messages, 0)
	if address := os.Getenv(childVariable); address != "" {
		t.Run(group, func(t *testing.T) { runChild(t, c, address) })
		return
	}
	fx := &fixture{Case: c, db: sandbox.Open(t, c.sandboxConfig()), slots: make(chan struct{}, maxParallelFaults), testPackage: packageOfTest()}
	fx.runBaseline(t)
	t.Run(group, func(t *testing.T) { // the group waits for its parallel subtests
		for _, f := range faults() {
			if !fx.applies(f) {
				continue
			}
			t.Run(f.name, func(t *testing.T) {
				t.Parallel()
				fx.runFault(t, f)
			})
		}
	})
}

// group is the name of the parent subtest of all faults.
const group = "fault"

// exactPattern returns a "go test -run" pattern that matches only the named test.
func exactPattern(name string) string {
	parts := strings.Split(name, "/")
	for i, part := range parts {
		parts[i] = "^" + regexp.QuoteMeta(part) + "$"
	}
	return strings.Join(parts, "/")
}

// packageOfTest returns the import path of the package whose test called Run.
func packageOfTest() string {
	callers := make([]uintptr, 64)
	frames := runtime.CallersFrames(callers[:runtime.Callers(1, callers)])
	function := ""
	for frame, more := frames.Next(); ; frame, more = frames.Next() {
		if frame.Function == "testing.tRunner" || !more {
			break
		}
		function = frame.Function
	}
	slash := strings.LastIndexByte(function, '/') + 1
	name, _, _ := strings.Cut(function[slash:], ".")
	path, err := url.PathUnescape(function[:slash] + strings.TrimSuffix(name, "_test"))
	if err != nil || path == "" {
		return "."
	}
	return path
}
