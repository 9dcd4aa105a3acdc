//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// Tests often wait for servers, so more of them run at once than a small machine has CPUs. Fixed
// limits bound memory use and connection counts on a large one.
const (
	packagesAtOnce = 3
	testsAtOnce    = 4
	promisesAtOnce = 8 // their cases mostly wait for the timers of workers
)

// progressInterval is how often the runner reports what it is waiting for.
const progressInterval = 30 * time.Second

// runner compiles and runs jobs.
type runner struct {
	testFlags   []string
	quick       bool
	fingerprint string // empty unless results may be reused
	summary     *summary

	mu     sync.Mutex
	active map[string]time.Time // when each current activity began
}

func (r *runner) run(ctx context.Context, jobs []job) {
	r.active = map[string]time.Time{}
	ctx, cancel := context.WithCancel(ctx)
	var reporter sync.WaitGroup
	reporter.Go(func() { r.reportProgress(ctx) })
	defer reporter.Wait()
	defer cancel()

	r.compile(ctx, jobs)
	schedule(ctx, jobs, func(j job) {
		defer r.begin(j.dir)()
		r.summary.add(r.test(ctx, j))
	})
}

// schedule calls run for each job. Only one of its goroutines takes heavy jobs.
func schedule(ctx context.Context, jobs []job, run func(job)) {
	heavyJobs, lightJobs := queues(jobs)
	light := make(chan job, len(lightJobs))
	for _, j := range lightJobs {
		light <- j
	}
	close(light)
	runUnlessCanceled := func(j job) {
		if ctx.Err() == nil {
			run(j)
		}
	}
	runLight := func() {
		for j := range light {
			runUnlessCanceled(j)
		}
	}

	var others sync.WaitGroup
	for range packagesAtOnce - 1 {
		others.Go(runLight)
	}
	for _, j := range heavyJobs {
		runUnlessCanceled(j)
	}
	runLight()
	others.Wait()
}

// compile fills the build cache, so that no test competes with the compiler or waits for it.
func (r *runner) compile(ctx context.Context, jobs []job) {
	packages := map[string][]string{}
	for _, j := range jobs {
		relative, _ := filepath.Rel(j.module, j.dir) // both are relative to the checkout
		packages[j.module] = append(packages[j.module], "./"+relative)
	}
	race := slices.Contains(r.testFlags, "-race")
	for _, module := range slices.Sorted(maps.Keys(packages)) {
		r.compileIn(ctx, module, "the tests of module "+module, append([]string{"-test", fmt.Sprint("-race=", race)}, packages[module]...)...)
	}
	// Some tests build programs, always without the race detector.
	if !r.quick || race {
		r.compileIn(ctx, ".", "the library for the programs that tests build", "./...")
	}
}

// compileIn compiles packages without linking them. go test reports any error later.
func (r *runner) compileIn(ctx context.Context, module, what string, args ...string) {
	r.summary.progress("compiling %s", what)
	defer r.begin("the compiler")()
	cmd := exec.CommandContext(ctx, "go", append([]string{"list", "-e", "-export"}, args...)...)
	cmd.Dir = module
	_ = cmd.Run()
}

// raceAvailable reports whether the toolchain supports -race, which needs cgo on most systems.
func raceAvailable(ctx context.Context) bool {
	return exec.CommandContext(ctx, "go", "build", "-race", "runtime/race").Run() == nil
}

// result is the outcome of one job.
type result struct {
	dir       string
	events    []byte // as go test -json prints them
	err       error
	wall, cpu time.Duration // cpu excludes the shared servers
}

func (r *runner) test(ctx context.Context, j job) result {
	outcome := result{dir: j.dir}
	began := time.Now()
	for _, selection := range selections(j.dir, r.fingerprint) {
		cmd := r.command(ctx, j, selection)
		events, err := cmd.CombinedOutput()
		outcome.events = append(outcome.events, events...)
		outcome.err = errors.Join(outcome.err, err)
		if state := cmd.ProcessState; state != nil {
			outcome.cpu += state.UserTime() + state.SystemTime()
		}
	}
	outcome.wall = time.Since(began)
	return outcome
}

func (r *runner) command(ctx context.Context, j job, selection []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", slices.Concat(j.arguments(), selection, r.testFlags, []string{"."})...)
	cmd.Dir = j.dir
	// Linux shares the processors among sessions, and each connection to PostgreSQL is one. In a
	// single session all tests together would get as much as one connection, and stall for seconds.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	// The race detector sleeps for a second before each process ends, and the tests start hundreds.
	cmd.Env = append(cmd.Environ(), "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	if r.quick {
		cmd.Env = append(cmd.Env, testmain.QuickVariable+"=1")
	} else {
		cmd.Env = append(cmd.Env, testmain.AllVariable+"=1")
	}
	return cmd
}

func (j job) arguments() []string {
	timeout := testmain.Size(30*time.Minute, 50*time.Minute)
	parallel := testsAtOnce
	if j.dir == promisesDir {
		parallel = promisesAtOnce
	}
	args := []string{"test", "-json", "-vet=off", fmt.Sprint("-timeout=", timeout), fmt.Sprint("-parallel=", parallel)} // make lint vets
	// Go's cache keeps no test programs, and each link takes a second.
	if kept, err := filepath.Abs(filepath.Join("bin", "tests", j.dir+".test")); err == nil {
		args = append(args, "-o", kept, "-ldflags=-s")
	}
	return args
}

// begin records an activity until end is called.
func (r *runner) begin(activity string) (end func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.active[activity] = time.Now()
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.active, activity)
	}
}

func (r *runner) reportProgress(ctx context.Context) {
	ticker := time.NewTicker(progressInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			r.summary.progress("     running: %s", r.activities())
		}
	}
}

func (r *runner) activities() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []string
	for _, activity := range slices.Sorted(maps.Keys(r.active)) {
		all = append(all, fmt.Sprintf("%s (%v)", activity, time.Since(r.active[activity]).Round(time.Second)))
	}
	return strings.Join(all, ", ")
}
