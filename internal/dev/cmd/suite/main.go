//go:build unix

// Suite runs the tests of the promises. With -packages it runs packages of the library
// instead, and with -all those of every module; only a full run includes bench. The flags after -- go to go test:
//
//	go run ./internal/dev/cmd/suite -all -packages '^brokers/' -- -race
//
// It compiles everything before the first test starts, and never runs two heavy packages at once.
// It ends with the skipped tests by reason, what is left to a longer command, the result of each promise,
// and the totals. With CI=true and without -short, any other skipped test is a failure. With -all and without CI=true, it
// reuses the passed results that reuse.go allows.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// options are the command line.
type options struct {
	all       bool
	packages  string // see directoryPattern
	except    string // a directory
	testFlags []string
}

func main() {
	var o options
	flag.BoolVar(&o.all, "all", false, "test every package of every module")
	flag.StringVar(&o.packages, "packages", "", "test only these `directories`: a regular expression, or paths such as ./inbox")
	flag.StringVar(&o.except, "except", "", "do not test this `directory`")
	flag.Parse()
	o.testFlags = flag.Args()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	passed, err := run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "suite:", err)
	}
	if err != nil || !passed {
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) (passed bool, err error) {
	short := slices.Contains(o.testFlags, "-short")
	sum := &summary{out: os.Stdout, verbose: slices.Contains(o.testFlags, "-v"), noSkips: checkout.CI() && !short}
	if i := slices.Index(o.testFlags, "-race"); i >= 0 && !checkout.CI() && !raceAvailable(ctx) {
		o.testFlags = slices.Delete(o.testFlags, i, i+1)
		sum.noRace = true
	}
	jobs, err := o.plan(ctx, sum)
	if err != nil {
		return false, err
	}

	r := &runner{testFlags: o.testFlags, quick: !o.all, summary: sum}
	if o.mayReuse() {
		r.fingerprint, err = fingerprint(ctx)
		if err != nil {
			return false, err
		}
	}
	r.run(ctx, jobs)
	if !short {
		dropSpareSchemas()
	}
	passed = sum.close()
	if ctx.Err() != nil {
		return false, errors.New("interrupted")
	}
	return passed, nil
}

// plan returns the jobs of this run, and describes them in sum.
func (o options) plan(ctx context.Context, sum *summary) (jobs []job, err error) {
	sum.quick = !o.all
	sum.promisesOnly = !o.all && o.packages == ""
	promisesJob := job{module: ".", dir: promisesDir}
	jobs = []job{promisesJob}
	if !sum.promisesOnly {
		jobs, err = o.selectPackages(ctx)
		if err != nil {
			return nil, err
		}
	}
	sum.planned = len(jobs)
	if slices.Contains(jobs, promisesJob) {
		sum.promises, err = readPromises(".")
	}
	return jobs, err
}

// selectPackages returns a job for each package that the flags select.
func (o options) selectPackages(ctx context.Context) ([]job, error) {
	pattern, err := directoryPattern(o.packages)
	if err != nil {
		return nil, fmt.Errorf("-packages: %w", err)
	}
	modules := []string{"."}
	if o.all {
		modules, err = findModules(".")
		if err != nil {
			return nil, err
		}
	}
	if !testmain.Full() {
		modules = slices.DeleteFunc(modules, func(dir string) bool { return dir == benchModule })
	}
	jobs, err := listPackages(ctx, ".", modules)
	if err != nil {
		return nil, err
	}
	jobs = slices.DeleteFunc(jobs, func(j job) bool { return !pattern.MatchString(j.dir) || j.dir == o.except })
	if !o.all {
		jobs = quickJobs(jobs)
	}
	if len(jobs) == 0 {
		return nil, fmt.Errorf("no package of this command matches %q: "+
			"use a path such as ./inbox, or a regular expression over directories; "+
			"make test-all has more packages than make test, and make test-full also has bench", o.packages)
	}
	return jobs, nil
}

// dropSpareSchemas leaves the shared database as the tests found it.
func dropSpareSchemas() {
	url, err := checkout.Lookup("DATABASE_URL")
	if err != nil {
		return // the tests were skipped
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := pgtest.DropSpares(ctx, url); err != nil {
		fmt.Fprintln(os.Stderr, "suite: drop the schemas test_spare_*:", err)
	}
}
