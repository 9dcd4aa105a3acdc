//go:build unix

// Services provides PostgreSQL, RabbitMQ and Kafka for tests and examples. For each server it tries
// the address in the environment (DATABASE_URL, AMQP_URL, KAFKA_BROKERS), then Docker, then locally
// installed programs, then apt-get. As a last resort it uses embedded PostgreSQL binaries and
// continues without the brokers. With CI=true, anything missing is an error.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
)

const usage = `Usage: services [-install packages] [-fresh] command

Commands:
  up            start what is missing, and leave the addresses in .services/env
  down          stop what "up" started, and delete its data
  status        show which servers there are
  env           print the addresses of what "up" started
  run -- cmd …  run cmd with the addresses in its environment, starting what is
                missing and stopping it again

Flags:
`

func main() { os.Exit(mainCode(os.Args[1:])) }

func mainCode(args []string) int {
	flags := flag.NewFlagSet("services", flag.ContinueOnError)
	install := flags.String("install", "", "comma-separated Debian `packages` to install as well, if their programs are missing")
	fresh := flags.Bool("fresh", false, "with run, start new servers instead of using those of the environment or of up")
	flags.Usage = func() {
		fmt.Fprint(flags.Output(), usage)
		flags.PrintDefaults()
	}
	if err := flags.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return 0
		}
		return 2
	}
	if flags.NArg() == 0 {
		flags.Usage()
		return 2
	}
	code, err := dispatch(packageList(*install), *fresh, flags.Args())
	if err != nil {
		fmt.Fprintln(os.Stderr, "services:", err)
		return max(code, 1)
	}
	return code
}

func packageList(flag string) []string {
	return strings.FieldsFunc(flag, func(r rune) bool { return r == ',' || r == ' ' })
}

// findCheckout returns the checkout that contains directory or, when the command is run from
// another project, the one that contains program.
func findCheckout(directory, program string) (string, error) {
	root, err := checkout.Root(directory)
	if err == nil {
		return root, nil
	}
	if own, none := checkout.Root(filepath.Dir(program)); none == nil {
		return own, nil
	}
	return "", err
}

func dispatch(packages []string, fresh bool, args []string) (int, error) {
	directory, err := os.Getwd()
	if err != nil {
		return 1, fmt.Errorf("find the working directory: %w", err)
	}
	program, err := os.Executable()
	if err != nil {
		return 1, fmt.Errorf("find this program: %w", err)
	}
	root, err := findCheckout(directory, program)
	if err != nil {
		return 1, err
	}
	p := &provider{root: root, services: allServices(), packages: packages, progress: os.Stderr}
	if args[0] == "run" {
		p.fresh = fresh
		return run(p, args[1:])
	}
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer cancel()
	switch args[0] {
	case "up":
		return 0, p.up(ctx)
	case "down":
		return 0, p.down(ctx)
	case "status":
		return 0, p.status(ctx, os.Stdout)
	case "env":
		if err := os.Chdir(root); err != nil { // the addresses are looked up from there
			return 1, fmt.Errorf("go to the checkout: %w", err)
		}
		return 0, p.env(os.Stdout)
	default:
		return 2, fmt.Errorf("unknown command %q: up, down, status, env and run are known", args[0])
	}
}
