//go:build unix

// Versions runs the tests that talk to a server on other versions of that server, and
// writes the results into internal/dev/cmd/versions/README.md:
//
//	make test-versions
//	make test-versions VERSIONS='postgresql-13 kafka-3.9'
//	make test-versions VERSIONS='-run TestCheck rabbitmq-4.2'
//
// It runs in the root of the checkout, under "services run", which provides the other servers. It does not
// install PgBouncer, but takes the program from PGBOUNCER or the PATH.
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
)

func main() {
	pattern := flag.String("run", "", "run only the tests that match, and leave the page as it is")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, flag.Args(), *pattern)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// run tests the named targets, or all of them. It continues after a failure.
func run(ctx context.Context, names []string, pattern string) error {
	chosen, err := choose(names)
	if err != nil {
		return err
	}
	var errs []error
	for _, t := range chosen {
		fmt.Println("==>", t.name)
		began := time.Now()
		r, err := t.test(ctx, pattern)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if errors.Is(err, errNotRun) && len(names) == 0 { // a target that was asked for by name must run
			fmt.Printf("%s: %v\n", t.name, err)
			continue
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s was not tested: %w", t.name, err))
			continue
		}
		fmt.Printf("%s (%s): %s, in %v\n", t.name, r.version, r.summary(), time.Since(began).Round(time.Second))
		if !r.ok() {
			errs = append(errs, fmt.Errorf("%s: %s", t.name, r.summary()))
		}
		if pattern == "" {
			errs = append(errs, writeRow("internal/dev/cmd/versions/README.md", t.name, r, began))
		}
	}
	return errors.Join(errs...)
}

func choose(names []string) ([]target, error) {
	var known []string
	var chosen []target
	for _, t := range targets() {
		known = append(known, t.name)
		if len(names) == 0 || slices.Contains(names, t.name) {
			chosen = append(chosen, t)
		}
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("%q is not one of %q", name, known)
		}
	}
	return chosen, nil
}
