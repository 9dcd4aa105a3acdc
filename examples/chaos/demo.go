package main

import (
	"context"
	"fmt"
	"io"

	"github.com/ackafter/ackafter/internal/dev/testutil/drill"
)

// demo runs the two controls, which are expected to fail, at a fifth of the size, and then the real drill.
func demo(ctx context.Context, o options, out io.Writer) (int, error) {
	small := o
	if o.kills >= 5 {
		small.kills = o.kills / 5
		small.messages = max(o.messages/5, (small.kills+1)*ordersPerRound)
	}
	var noInbox, noOutbox, whole drill.Report
	for _, act := range []struct {
		title  string
		size   options
		inbox  onOff
		outbox outboxMode
		report *drill.Report
	}{
		{"First without the inbox: begin, apply, commit, acknowledge.", small, false, "", &noInbox},
		{"Now with the inbox, and an event for a second ledger, but no outbox: commit, publish, acknowledge.", small, true, outboxOff, &noOutbox},
		{"Now with both: the claim of each message, its effects and its event are committed together.", o, true, outboxOn, &whole},
	} {
		fmt.Fprintln(out, act.title)
		act.size.inbox = act.inbox
		act.size.outbox = act.outbox
		var err error
		*act.report, err = runDrill(ctx, act.size, out)
		if err != nil {
			return exitBroken, err
		}
		fmt.Fprintf(out, "%s\n\n", act.report)
	}
	if noInbox.Doubled == 0 || (noOutbox.Lost == 0 && o.kills > 0) || !whole.Clean() {
		fmt.Fprintln(out, "This is not what should have happened: the controls must double orders and lose events, and the real run must not.")
		return exitFindings, nil
	}
	fmt.Fprintf(out, "Without the inbox, %d of %d orders moved their money more than once, because workers died between commit and acknowledgement and the producer sent some orders again.\n",
		noInbox.Doubled, noInbox.Sent)
	fmt.Fprintf(out, "Without the outbox, %d of %d events were lost, because workers died between commit and publication.\n", noOutbox.Lost, noOutbox.Sent)
	fmt.Fprintf(out, "With both, workers and dispatchers died just the same and %d events came again, yet each of the %d orders moved its money exactly once in each ledger.\n",
		whole.Duplicates, whole.Sent)
	return exitClean, nil
}
