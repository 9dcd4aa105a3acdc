package status

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/checkpoint"
	"github.com/ackafter/ackafter/internal/postgres/checkpointtable"
)

// awaitsRewind reports whether w has a partition that continues only after an operator's decision.
func awaitsRewind(w Worker) bool {
	return w.Presence == Alive && strings.Contains(w.Reason, checkpoint.ConfirmCommand)
}

// waitingRewind reports such a worker at once, because no grace period will end its wait.
func (j *subscriberJudge) waitingRewind() (found bool) {
	if !slices.ContainsFunc(j.Workers, awaitsRewind) {
		return false
	}
	j.add(Critical, WorkerBlocked, "the database may have lost acknowledged messages, and reading them again requires confirmation", decisionAdvice(j.Name, ""))
	return true
}

func decisionAdvice(subscriber, flag string) string {
	return fmt.Sprintf("`ackafter rewinds list` shows the offsets and the reason. `%s --subscriber %q%s --yes` reads them again, "+
		"and `ackafter rewinds skip` with the same flags continues without them.", checkpoint.ConfirmCommand, subscriber, flag)
}

// rewinds reports gaps, and timers that wait for a replay.
func (r *reader) rewinds(ctx context.Context) {
	if r.err != nil || !r.catalog.Allows(checkpointtable.ReadGrants) {
		return
	}
	rows, uptime, err := checkpointtable.Read(ctx, r.tx, r.schema)
	r.err = err
	holds := checkpoint.Holds(rows, uptime)
	for _, hold := range holds {
		r.status.add(holdFinding(hold))
	}
	if len(holds) == 0 {
		r.retriesOfReplay(ctx, rows)
	}
	var reported []string
	for _, row := range rows {
		if row.HasGap && !slices.Contains(reported, row.Subscriber) {
			reported = append(reported, row.Subscriber)
			r.status.add(Finding{
				Level: Warning, Code: OffsetsSkipped, Subscriber: row.Subscriber,
				Text:   "the group's offset was set beyond the checkpoint, so the database may lack the effects of the messages in between",
				Advice: decisionAdvice(row.Subscriber, " --gaps"),
			})
		}
	}
}

// retriesOfReplay reports scheduled events that wait for the stored messages of a recent replay.
func (r *reader) retriesOfReplay(ctx context.Context, rows []checkpoint.Row) {
	var checked []string
	for _, row := range rows {
		if r.err != nil || time.Since(row.RestoredAt) >= checkpointtable.DrainWait || slices.Contains(checked, row.Subscriber) {
			continue
		}
		checked = append(checked, row.Subscriber)
		var pending bool
		pending, r.err = checkpointtable.RetriesArePending(ctx, r.tx, r.schema, []string{row.Subscriber})
		if pending {
			r.status.add(Finding{
				Level: Warning, Code: TimersWaiting, Subscriber: row.Subscriber,
				Text:   "all scheduled events wait for the replayed messages that have failed or are blocked, for at most three minutes",
				Advice: "`ackafter failures list` shows those messages.",
			})
		}
	}
}

func holdFinding(hold checkpoint.Hold) Finding {
	f := Finding{Level: Warning, Code: TimersWaiting, Subscriber: hold.Subscriber, Text: "all scheduled events and delayed retries wait until "}
	release := fmt.Sprintf("If the subscriber no longer runs, use `ackafter rewinds release --subscriber %q --yes`.", hold.Subscriber)
	switch {
	case hold.Gap:
		f.Text += "an operator has decided about the offsets that it has skipped after a restore"
		f.Advice = decisionAdvice(hold.Subscriber, " --gaps")
	case hold.State == checkpoint.Waiting:
		f.Text += "an operator has decided about its rewind"
		f.Advice = decisionAdvice(hold.Subscriber, "")
	case hold.State != "":
		f.Text += "it has read again the messages that the database may have lost"
		f.Advice = "`ackafter rewinds list` shows the progress, which needs a worker that is not paused. " + release
	case hold.Restored:
		f.Text += "its workers have compared Kafka with the database, which was restored or has failed over"
		f.Advice = "Start a worker, and check that it can reach Kafka. " + release
	default:
		f.Level = Note
		f.Text += "its workers have compared Kafka with the database, for at most 90 seconds"
	}
	return f
}
