package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/ackafter/ackafter/internal/dev/testutil/drill"
)

// dispatchers is how many processes publish the outbox.
const dispatchers = 2

// outboxMode is the flag -outbox. Empty means that there are no events.
type outboxMode string

const (
	outboxOn  outboxMode = "on"
	outboxOff outboxMode = "off"
)

func (m *outboxMode) String() string { return string(*m) }

// IsBoolFlag lets -outbox stand alone.
func (*outboxMode) IsBoolFlag() bool { return true }

// Set parses the flag's value.
func (m *outboxMode) Set(s string) error {
	switch s {
	case "on", "true":
		*m = outboxOn
	case "off", "false":
		*m = outboxOff
	default:
		return errors.New("must be on or off")
	}
	return nil
}

// startProcesses starts all workers and dispatchers.
func (r *run) startProcesses() error {
	err := r.Workers.Start(r.workers)
	if r.second != nil {
		err = errors.Join(err, r.second.Workers.Start(1))
	}
	if r.outbox == outboxOn {
		err = errors.Join(err, r.Dispatchers.Start(dispatchers))
	}
	return err
}

// targetOf returns the group for the kth kill. Each group gets two in a row: one random, one after a commit.
func (r *run) targetOf(k int) *drill.Supervisor {
	if r.outbox != outboxOn {
		return r.Workers
	}
	turns := []*drill.Supervisor{r.Workers, r.Dispatchers, r.second.Workers, r.Workers, r.Dispatchers}
	return turns[k/2%len(turns)]
}

// audit returns the report of the last ledger, or of the first if that one is not clean.
func (r *run) audit(ctx context.Context, sent []drill.Order) (drill.Report, error) {
	first, err := r.Audit(ctx, sent)
	if err != nil || r.second == nil || !first.Clean() {
		return first, err
	}
	fmt.Fprintf(r.out, "first ledger's %s\nthe second ledger, which books the events:\n", first)
	if err := r.AwaitPublished(ctx, settleLimit); err != nil {
		return first, err
	}
	if err := r.second.Settle(ctx, settleLimit); err != nil {
		return first, err
	}
	return r.second.Audit(ctx, sent)
}
