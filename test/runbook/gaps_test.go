//go:build unix

package runbook

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

// A gapCause leaves the group's offset after the messages of a gap, while the consumer billing is stopped.
type gapCause struct {
	name     string
	leaveGap func(o *operator, gap []string)
	decision string // the subcommand of rewinds that "Deciding about a rewind" gives for this cause
	unwanted bool   // the messages of the gap must get no invoice
}

func gapCauses() []gapCause {
	return []gapCause{
		{name: "a restore with a mirror", leaveGap: (*operator).restoreWithCopiedOffsets, decision: "confirm"},
		{name: "a wrong reset", leaveGap: (*operator).resetToEnd, decision: "confirm"},
		{name: "a shared group", leaveGap: (*operator).runAnotherService, decision: "confirm"},
		{name: "a reset on purpose", leaveGap: (*operator).resetToEnd, decision: "skip", unwanted: true},
		{name: "an old worker", leaveGap: (*operator).runOldWorker, decision: "skip"},
		{name: "a rename", leaveGap: (*operator).runUnderAnotherName, decision: "skip"},
		{name: "deleted records, skipped", leaveGap: (*operator).deleteRecords, decision: "skip", unwanted: true},
		{name: "deleted records, confirmed", leaveGap: (*operator).deleteRecords, decision: "confirm", unwanted: true},
	}
}

// Every cause is reported alike, so no report may offer a command that decides without showing its risk.
func TestDecidingAboutAGap(t *testing.T) {
	t.Parallel()
	server := pgtest.URL(t)
	cli := subprocess.Build(t, "../..", "./cmd/ackafter")
	for _, cause := range gapCauses() {
		t.Run(cause.name, func(t *testing.T) {
			t.Parallel()
			o := &operator{shop: newShop(t, server), cli: cli, directory: t.TempDir()}
			o.topic = kafkatest.New(t, kafkatest.Brokers(t), 1)
			history, gap, backlog := payments("earlier"), payments("gap"), payments("later")
			o.start(o.consumeGroup("billing", writeInvoice))
			o.exec(tables)
			o.produce(history...)
			o.await(1, fmt.Sprint("ackafter.checkpoints where next_offset = ", len(history)))
			o.stop()

			o.produce(gap...)
			cause.leaveGap(o, gap)
			o.produce(backlog...)
			o.start(o.consumeGroup("billing", writeInvoice))
			o.await(1, "ackafter.checkpoints where subscriber_id = 'billing' and gap_start is not null")
			o.awaitLagOfZero()
			for _, report := range []string{o.run("ackafter status || true"), o.run("ackafter rewinds list")} {
				require.Contains(t, report, "docs/restores.md#deciding-about-a-rewind")
				require.NotContains(t, report, "--yes")
			}

			o.run("ackafter rewinds " + cause.decision + " --subscriber billing --gaps --yes")
			o.awaitNoRewind("ackafter rewinds list")
			last := payments("last")
			o.produce(last...)
			o.awaitLagOfZero()
			want := slices.Concat(history, backlog, last)
			if !cause.unwanted {
				want = append(want, gap...)
			}
			require.ElementsMatch(t, want, o.texts("select id from invoices"))
		})
	}
}

// payments returns three subjects with one key.
func payments(period string) []string {
	return []string{"pay ann " + period + "-1", "pay ann " + period + "-2", "pay ann " + period + "-3"}
}

// consumeGroup returns a part that reads the topic's one group, whatever the name of its consumer.
func (s *shop) consumeGroup(name string, handler consumer.HandlerFunc[pgx.Tx]) func() {
	return func() {
		s.app.Consume(ackafter.Consumer{Name: name, Source: s.groupSource(s.topic.Group), Handler: handler})
	}
}

func (s *shop) awaitLagOfZero() {
	s.t.Helper()
	poll.Equal(s.t, "the committed offset", int64(s.produced), func() int64 { return s.topic.Committed(0) })
}

// runUntilCaughtUp runs an app with part until the group has no lag.
func (s *shop) runUntilCaughtUp(part func()) {
	s.start(part)
	s.awaitLagOfZero()
	s.stop()
}

func (o *operator) resetToEnd([]string) {
	o.topic.Commit(0, int64(o.produced))
}

// restoreWithCopiedOffsets loses the effects of the gap. Like a mirroring tool, it sets the offset without a checkpoint.
func (o *operator) restoreWithCopiedOffsets(gap []string) {
	backup := copyDatabase(o.t, pgtest.URL(o.t), o.url)
	o.runUntilCaughtUp(o.consumeGroup("billing", writeInvoice))
	o.url = backup
	o.run("ackafter restored --yes")
	o.resetToEnd(gap)
}

func (o *operator) runAnotherService([]string) {
	ownDatabase := newShop(o.t, pgtest.URL(o.t))
	ownDatabase.topic = o.topic
	ownDatabase.produced = o.produced
	ownDatabase.runUntilCaughtUp(ownDatabase.consumeGroup("mailing", func(context.Context, pgx.Tx, *consumer.Message) error { return nil }))
}

func (o *operator) runUnderAnotherName([]string) {
	o.run("ackafter retire billing")
	o.runUntilCaughtUp(o.consumeGroup("invoicing", writeInvoice))
	o.run("ackafter retire invoicing")
}

// runOldWorker does what a program without the inbox does: it writes the invoices, and commits the offset.
func (o *operator) runOldWorker(gap []string) {
	o.start()
	o.exec(`insert into invoices select unnest($1::text[])`, gap)
	o.stop()
	o.resetToEnd(gap)
}

func (o *operator) deleteRecords(gap []string) {
	o.topic.DeleteBefore(0, int64(o.produced))
	o.resetToEnd(gap)
}
