// Bench compares this library with what people use instead, on real servers:
//
//	make bench
//	make bench BENCH_FLAGS='-contests throughput -brokers kafka -cases hand,app-1'
//
// The cases of a contest run in separate processes and take short turns; see package turns. A contest
// counts only if the database passes an audit. With -write, its results replace the earlier ones in
// bench/results.json, and in the manual's tables and charts, as soon as it ends. That needs a checkout
// without uncommitted code. A contest that fails does not stop the others. With -redraw, the program
// measures nothing, and only updates the manual.
//
// With -parts, as in make bench-parts, it measures the outbox, idempotency keys and webhooks instead.
// Each of those contests is a Go benchmark, whose cases share a process.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// options holds the command-line flags. An empty list selects everything.
type options struct {
	contests, brokers, cases []string
	rounds                   int
	scale                    float64
	parts, write, redraw     bool
	profiles                 string
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	if isChild() {
		err = childMain(ctx)
	} else {
		err = parentMain(ctx, os.Args[1:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func parseOptions(args []string) (options, error) {
	var o options
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	list := func(into *[]string, name, usage string, known []string) {
		choices := strings.Join(known, ", ")
		flags.Func(name, usage+", separated by commas: "+choices, func(value string) error {
			for item := range strings.SplitSeq(value, ",") {
				if !slices.Contains(known, item) {
					return fmt.Errorf("%q is not one of %s", item, choices)
				}
				*into = append(*into, item)
			}
			return nil
		})
	}
	list(&o.contests, "contests", "only these contests", contestNames())
	list(&o.brokers, "brokers", "only these brokers", append(bothBrokers(), noBroker))
	list(&o.cases, "cases", "only these cases", caseNames())
	flags.IntVar(&o.rounds, "rounds", 0, "turns per case; zero means the contest's own number")
	flags.Float64Var(&o.scale, "scale", 1, "factor for the number of messages per turn, and of old records")
	flags.BoolVar(&o.parts, "parts", false, "measure the outbox, idempotency keys and webhooks instead of consumers")
	flags.BoolVar(&o.write, "write", false, "save the results in bench/results.json and in the manual")
	flags.BoolVar(&o.redraw, "redraw", false, "measure nothing, and update the manual from bench/results.json")
	flags.StringVar(&o.profiles, "cpuprofile", "", "write a CPU profile of each case to this directory")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if o.parts && (len(o.cases) > 0 || o.scale != 1 || o.profiles != "") {
		return o, errors.New("-cases, -scale and -cpuprofile do not apply to -parts: run the contest's Go benchmark, as bench/README.md shows")
	}
	if o.write && len(o.cases) > 0 {
		return o, errors.New("-write would remove the other cases from the manual: select with -contests instead of -cases")
	}
	return o, nil
}

func parentMain(ctx context.Context, args []string) error {
	o, err := parseOptions(args)
	if err != nil {
		return err
	}
	if o.redraw {
		return redraw()
	}
	heats := selectHeats(o)
	if len(heats) == 0 {
		return errors.New("no contest has that combination of -parts, -contests, -cases and -brokers")
	}
	var commit string
	if o.write {
		commit, err = cleanCommit(ctx, ".")
		if err != nil {
			return fmt.Errorf("-write needs a commit that others can check out (make bench BENCH_FLAGS= only measures): %w", err)
		}
	}
	db, err := openDatabase(ctx)
	if err != nil {
		return err
	}
	defer db.close()
	setup, err := describeSetup(ctx, db, heats, commit)
	if err != nil {
		return err
	}
	var failures []error
	for _, h := range heats {
		if err := runHeat(ctx, db, h, setup, o.write); err != nil {
			fmt.Printf("\n%s FAILED: %v\n", h, err)
			failures = append(failures, fmt.Errorf("%s: %w", h, err))
		}
		if ctx.Err() != nil {
			break
		}
	}
	return errors.Join(failures...)
}

// runHeat measures a heat, prints its result, and saves it if write is true.
func runHeat(ctx context.Context, db *database, h heat, s setup, write bool) error {
	began := time.Now()
	result, err := measure(ctx, db, h)
	if errors.Is(err, errServerNotLocal) {
		fmt.Printf("\n%s SKIPPED: %v\n", h, err)
		return nil
	}
	if err != nil {
		return err
	}
	result.Setup = s
	fmt.Printf("\n%s, %d rounds in %v, load average %.0f\n%s", h, result.Rounds, time.Since(began).Round(time.Second), result.Load, result.text())
	if !write {
		return nil
	}
	return save(result)
}
