//go:build unix

// Suite runs go test with the given flags for every package of every module:
//
//	make test
//	go run ./internal/cmd/suite -short
//
// Tests mostly wait for servers, so it runs more of them at once than go test would on a small
// machine, slowest first. It ends with a list of skipped tests by reason. With CI=true and without
// -short, a skipped test is a failure, unless it is left to make test-full.
package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/ackafter/ackafter/internal/testutil/checkout"
)

// Fixed limits bound memory use and connection counts regardless of the number of CPUs.
const (
	packagesAtOnce = 3
	testsAtOnce    = 4
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	all, err := packages(ctx, ".")
	if err != nil {
		fmt.Fprintln(os.Stderr, "suite:", err)
		os.Exit(1)
	}
	flags := os.Args[1:]
	sum := summary{
		out:     os.Stdout,
		verbose: slices.Contains(flags, "-v"),
		noSkips: checkout.CI() && !slices.Contains(flags, "-short"),
	}
	if i := slices.Index(flags, "-race"); i >= 0 && !checkout.CI() && !raceAvailable(ctx) {
		flags = slices.Delete(flags, i, i+1)
		sum.noRace = true
	}
	compile(ctx, flags)
	var running sync.WaitGroup
	slots := make(chan struct{}, packagesAtOnce)
	for _, dir := range all {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		running.Go(func() {
			sum.add(test(ctx, dir, flags))
			<-slots
		})
	}
	running.Wait()
	if !sum.close() || ctx.Err() != nil {
		os.Exit(1)
	}
}

// raceAvailable reports whether the toolchain supports -race, which needs cgo on most systems.
func raceAvailable(ctx context.Context) bool {
	return exec.CommandContext(ctx, "go", "build", "-race", "runtime/race").Run() == nil
}

// compile warms the build cache so that concurrent packages do not each compile the common
// dependencies. Build errors are reported later by go test.
func compile(ctx context.Context, flags []string) {
	race := fmt.Sprint("-race=", slices.Contains(flags, "-race"))
	_ = exec.CommandContext(ctx, "go", "build", race, "./brokers/...", "./consumer/...", "./internal/testutil/pgtest",
		"github.com/stretchr/testify/require").Run()
}

// result is the outcome of testing one package.
type result struct {
	dir       string
	events    []byte // as go test -json prints them
	err       error
	wall, cpu time.Duration // compiling included
}

func test(ctx context.Context, dir string, flags []string) result {
	args := []string{"test", "-json", "-vet=off", "-timeout=20m", fmt.Sprint("-parallel=", testsAtOnce)} // make lint vets
	if kept, err := filepath.Abs(filepath.Join("bin", "tests", dir+".test")); err == nil {
		args = append(args, "-o", kept, "-ldflags=-s") // Go's cache keeps no test programs, and each link takes a second
	}
	cmd := exec.CommandContext(ctx, "go", slices.Concat(args, flags, []string{"."})...)
	cmd.Dir = dir
	// Linux shares the processors among sessions, and each connection to PostgreSQL is one. In a
	// single session all tests together would get as much as one connection, and stall for seconds.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	// The race detector sleeps for a second before each process ends, and the tests start hundreds.
	cmd.Env = append(cmd.Environ(), "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	var events bytes.Buffer
	cmd.Stdout = &events
	cmd.Stderr = &events
	began := time.Now()
	err := cmd.Run()
	r := result{dir: dir, events: events.Bytes(), err: err, wall: time.Since(began)}
	if state := cmd.ProcessState; state != nil {
		r.cpu = state.UserTime() + state.SystemTime()
	}
	return r
}
