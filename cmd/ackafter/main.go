// Command ackafter is the operator's CLI. It migrates the schema, checks a deployment, and inspects and
// retries failed messages. Run `ackafter help` for a list of commands, or see docs/operating.md.
//
// Durations are written as 90s, 15min, 1d12h, 1w, 6mo (30 days each) or 1y. 6M and 1y6m are rejected as ambiguous,
// and `retention run --keep` also rejects a value such as 6m if it looks like months. Timestamps are in UTC unless
// they have an offset or are in Go's log format, which is local time. Put -- before an ID that begins with a dash.
//
// A command that takes a subscriber also accepts the other names that status prints: outbox, outbox/NAME and
// webhooks/SOURCE. A webhook source stands for its consumer. So does a local destination in --subscriber, unless it
// has failed or discarded events of its own.
//
// Searches ignore case, except in bodies, and bulk changes do so only with --ignore-case. A body of up to 128 MiB
// can be edited. The actor's name is recorded without verification.
//
// On large tables, status stops counting at a limit and shows a lower bound. It lists a stopped worker for an hour.
// If the table workers has grown during a long transaction, vacuum full it, which delays no message.
//
// # Searching and restoring
//
// The CLI and the web UI display an error, a key or a line of a body with other quotes, spaces and escape sequences than
// the stored text has. Their searches accept either form, and in the web UI, an action applies to the messages that the
// search has found. Scripts must not select more than they name, so the CLI's changes, exports and --json match only the
// stored text. A command that changes messages prints how many others match only as they are displayed. Select those by
// their IDs, or pass their whole pattern as --signature.
//
// A restored message becomes the last of its key. To bring back several messages of a key in their earlier order, restore
// them together, with a filter such as --key. A message that was restored and discarded again stays the last of its key.
//
// # Privileges
//
// A viewer that lacks some of its grants omits what it cannot read. A runner with the grants of --uses inbox stores the
// statistics of duplicates only if you add those of "duplicates". A program that only writes events needs those of
// "outbox-writer".
//
// On Kafka, check needs Describe and DescribeConfigs on the topic, and with --group also Describe on the group. On
// RabbitMQ, it cannot see consumer_timeout in rabbitmq.conf, and assumes 30 minutes.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"syscall"

	"github.com/ackafter/ackafter/internal/util/plaintext"
)

const (
	exitOK = iota
	exitFailed
	exitUsage
	exitFindings
)

// usageError is an invalid command line. It results in exitUsage.
type usageError struct{ error }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// findingsError means that a command has run, and found something that needs attention. It results in exitFindings.
type findingsError string

func (e findingsError) Error() string { return string(e) }

// process holds the standard streams and the environment, so that tests can replace them.
type process struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	getenv         func(string) string
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	os.Exit(run(ctx, process{os.Stdin, os.Stdout, os.Stderr, os.Getenv}, os.Args[1:]))
}

// password matches the password in a connection string, for redaction.
var password = regexp.MustCompile(`(://[^:/\s]*:)\S*(@)|(password=)\S+`)

func run(ctx context.Context, p process, args []string) int {
	err := dispatch(ctx, p, args)
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return exitOK
	}
	fmt.Fprintln(p.stderr, "ackafter:", plaintext.Block(password.ReplaceAllString(err.Error(), "${1}${3}xxxxx${2}")))
	switch {
	case errors.As(err, new(usageError)):
		return exitUsage
	case errors.As(err, new(findingsError)):
		return exitFindings
	}
	return exitFailed
}
