// Bench compares this library with what people use instead, on real servers:
//
//	make bench
//	make bench BENCH_FLAGS='-contests throughput -brokers kafka -workers 1 -cases hand,maxbatch-1'
//
// The cases of a contest run in separate processes and take short turns; see package turns. A contest
// counts only if the database passes an audit. With -write, its results replace the earlier ones in
// bench/results.json, bench/README.md, docs/scaling.md, docs/benchmarks.svg and docs/peers.md.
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
)

// options holds the command-line flags. An empty list selects everything.
type options struct {
	contests, brokers, workers, cases []string
	skip                              []string
	rounds                            int
	scale                             float64
	write                             bool
	profiles                          string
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
	list(&o.brokers, "brokers", "only these brokers", bothBrokers())
	list(&o.workers, "workers", "only these numbers of workers", []string{"1", "4"})
	list(&o.cases, "cases", "only these cases", caseNames())
	list(&o.skip, "skip", "not these cases", caseNames())
	flags.IntVar(&o.rounds, "rounds", 0, "turns per case; zero means the contest's own number")
	flags.Float64Var(&o.scale, "scale", 1, "factor for the number of messages per turn")
	flags.BoolVar(&o.write, "write", false, "save the results in bench/results.json and in the manual")
	flags.StringVar(&o.profiles, "cpuprofile", "", "write a CPU profile of each case to this directory")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if o.write && len(o.cases)+len(o.skip) > 0 {
		return o, errors.New("-write would remove the other cases from the manual: select with -contests instead of -cases or -skip")
	}
	return o, nil
}

func parentMain(ctx context.Context, args []string) error {
	o, err := parseOptions(args)
	if err != nil {
		return err
	}
	heats := selectHeats(o)
	if len(heats) == 0 {
		return errors.New("no contest has that combination of cases, brokers and workers")
	}
	db, err := openDatabase(ctx)
	if err != nil {
		return err
	}
	defer db.close()
	setup, err := describeSetup(ctx, db, heats)
	if err != nil {
		return err
	}
	for _, h := range heats {
		result, err := measure(ctx, db, h)
		if err != nil {
			return fmt.Errorf("%s: %w", h, err)
		}
		result.Setup = setup
		fmt.Printf("\n%s, %d rounds, load average %.0f\n%s", h, h.Rounds, result.Load, result.text())
		if !o.write {
			continue
		}
		if err := save(result); err != nil {
			return err
		}
	}
	return nil
}
