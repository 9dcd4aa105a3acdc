package testmain

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
)

// AllVariable makes go test run the same tests as make test-all.
const AllVariable = "ACKAFTER_ALL"

// Short is the reason for a skip under -short.
const Short = "-short excludes tests that need a server"

// Plain reports whether this is a plain go test: one for which neither make, nor CI, nor a variable has
// selected the tests. Such a run is [Quick], so it starts no broker.
func Plain() bool {
	byMake := os.Getenv("MAKELEVEL") != "" // make sets it for every command, so no target can forget it
	byVariable := os.Getenv(QuickVariable) != "" || os.Getenv(AllVariable) != "" || Full()
	return testing.Testing() && !byMake && !byVariable && !checkout.CI()
}

// LeaveToMake is called from the TestMain of a heavy package. A [Plain] run then skips the tests that need
// a server, unless it selects tests or benchmarks by name, as an editor does.
func LeaveToMake() {
	flag.Parse()
	if !Plain() || given("test.run") || Benchmarking() {
		return
	}
	fmt.Println("Plain go test runs this heavy package with -short. Use make test-all, -run, or " + AllVariable + "=1.")
	setDefault("test.short", "true")
}

// SkipIfShort skips a test that needs a server if -short is set, by the user or by [LeaveToMake].
func SkipIfShort(t testing.TB) {
	t.Helper()
	if !testing.Short() {
		return
	}
	// The cache of go test ignores the variables that TestMain reads. Reading them again here keeps it
	// from reporting this result for a complete run.
	if Plain() {
		t.Skip(Short + "; plain go test sets it in heavy packages, which make test-all runs")
	}
	t.Skip(Short)
}

// Benchmarking reports whether go test was called with -bench.
func Benchmarking() bool { return given("test.bench") }

// setDefault sets a flag of go test, unless the user has.
func setDefault(name, value string) {
	if !given(name) {
		_ = flag.Set(name, value) // fails only for an unknown flag
	}
}

func given(name string) (found bool) {
	flag.Visit(func(f *flag.Flag) { found = found || f.Name == name })
	return found
}
