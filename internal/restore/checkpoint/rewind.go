package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/restore/replay"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// This file chooses and stores the next State of a partition that a worker starts. Keeper.rewind does that
// if the database is behind the committed offset, and Keeper.keepOffset otherwise.

// ConfirmCommand is part of the reason of a worker whose rewind waits for confirmation.
const ConfirmCommand = "ackafter rewinds confirm"

// DecisionGuide says for which causes an operator should confirm a rewind or a gap, and for which skip it.
const DecisionGuide = "docs/restores.md#deciding-about-a-rewind"

var errUnconfirmed = errors.New("`" + ConfirmCommand + " --subscriber NAME` reads them again, " +
	"and `ackafter rewinds skip --subscriber NAME` continues after them; to decide, see " + DecisionGuide)

// AwaitsDecision reports whether the reason in a worker's heartbeat includes errUnconfirmed.
func AwaitsDecision(reason string) bool { return strings.Contains(reason, ConfirmCommand) }

// rewind returns the record with which a database that is behind the committed offset of the series s
// reads again. It returns errUnconfirmed until an operator has decided about a rewind that needs it.
func (k *Keeper) rewind(ctx context.Context, a Assignment, s series, record Record) (Record, error) {
	to, risk := target(s, record, a.Committed)
	to = min(to, a.Committed)
	logStart, err := a.FirstOffset(ctx, time.Time{})
	if err != nil {
		return Record{}, err
	}
	retained := min(max(to, logStart), a.Committed) // the first of the lost offsets that Kafka still has

	state := record.Rewind.State
	sameSeries := record.Series == s.id
	startedByPreviousOwner := sameSeries && record.replayExplains(a.Committed)
	switch {
	case startedByPreviousOwner && retained == to:
		return record, nil
	case sameSeries && state.isConfirmed():
		return k.startReplay(ctx, a, record, s.id, retained)
	case state == Waiting:
		risk = record.waitingRisk(s, a.Committed)
	case sameSeries && state == GapWaiting:
		// The age is not checked. Waiting would replace the open end, which holds timers and protects steps until
		// an operator has decided about the gap.
	case risk == "":
		risk, err = k.checkAge(ctx, a, to, min(record.Age, s.age()))
		if err != nil {
			return Record{}, err
		}
	}
	risk = withDeletion(risk, to, retained)
	if risk == "" {
		return k.startReplay(ctx, a, record, s.id, to)
	}
	waiting := Record{Series: s.id, Offset: to, Rewind: record.Rewind.becomeWaiting(a.Committed, risk)}
	return Record{}, k.ask(ctx, a, record, waiting)
}

// waitingRisk returns the risk of a rewind that is already Waiting. The stored risk applies only to the offset
// for which confirmation was requested.
func (r Record) waitingRisk(s series, committed int64) string {
	if r.Series == s.id && r.Rewind.committed == committed {
		return r.Rewind.note
	}
	return "the committed offset changed while the rewind waited for confirmation"
}

// replayExplains reports whether the checkpoint is behind the committed offset only because of a replay that
// is in progress. Otherwise the database may have been restored again during that replay.
func (r Record) replayExplains(committed int64) bool {
	inProgress := r.Rewind.State.isStarted() && !r.Moved
	return inProgress && committed <= r.Rewind.reached()
}

// ask stores a waiting rewind unless record already has it, and returns errUnconfirmed.
func (k *Keeper) ask(ctx context.Context, a Assignment, record, waiting Record) error {
	if waiting.Rewind != record.Rewind {
		if err := k.setRewind(ctx, a.Partition, record, waiting); err != nil {
			return err
		}
	}
	offsets := describe(a.Partition, waiting.Offset, a.Committed)
	return fmt.Errorf("the database may lack the effects of %s (%s): %w", offsets, waiting.Rewind.note, errUnconfirmed)
}

// startReplay records that the partition is read again from the offset to.
func (k *Keeper) startReplay(ctx context.Context, a Assignment, record Record, series, to int64) (Record, error) {
	goesBack := to < a.Committed
	lost := goesBack || record.Declared
	end, err := replayEnd(ctx, a, lost)
	if err != nil {
		return Record{}, err
	}
	var deleted string
	var unreached replay.Offsets
	if record.Rewind.State.isConfirmed() && record.Offset < to {
		deleted = fmt.Sprintf("; offsets %d to %d stay lost, because Kafka has deleted them", record.Offset, to-1)
	} else {
		unreached = unreachedOffsets(a, record, end, lost)
	}
	next := Record{Series: series, Offset: to}
	if to < end {
		note := describe(a.Partition, to, end) + " are read again, because the database may have lost their effects"
		next.Rewind = record.Rewind.becomeReplaying(end, note+deleted, unreached)
	} else {
		next.Rewind = record.Rewind.becomeNormal(end, deleted)
	}
	if err := k.setRewind(ctx, a.Partition, record, next); err != nil {
		return Record{}, err
	}
	if goesBack {
		k.guard.rewinds.Add(1)
		k.guard.Logger.WarnContext(ctx, "rewinding: the database has lost acknowledged work, which is read again",
			"ackafter.stream", a.Partition.String(), "ackafter.rewind.from", a.Committed, "ackafter.rewind.to", to)
	}
	return next, nil
}

// keepOffset returns the record with which the series s is read from the committed offset.
//
// If s begins beyond the checkpoint, there is a gap. Workers without checkpoints also leave gaps, so a gap
// holds timers only if a replay is unfinished or the database is a copy. A restart does not count, because
// it would stop all retries of a group that has such workers.
func (k *Keeper) keepOffset(ctx context.Context, a Assignment, s series, record Record) (Record, error) {
	restored := record.Moved || record.Rewind.State.isStarted()
	hasGap := record.Series != s.id && record.Offset < a.Committed
	switch {
	case restored && hasGap:
		end, err := replayEnd(ctx, a, true)
		if err != nil {
			return Record{}, err
		}
		note := describe(a.Partition, record.Offset, a.Committed) + " may be lost, so timers wait, and any message may have run before, until an operator decides"
		next := Record{Series: record.Series, Offset: record.Offset, Rewind: record.Rewind.becomeGapWaiting(end, note)}
		return next, k.setRewind(ctx, a.Partition, record, next)
	case record.Moved:
		return k.replayUncommitted(ctx, a, record)
	}
	return record, nil
}

// replayUncommitted handles a database that was replaced, but has every committed offset. It may still
// have lost the messages that ran after the last commit, which are delivered again in any case.
func (k *Keeper) replayUncommitted(ctx context.Context, a Assignment, record Record) (Record, error) {
	logStart, err := a.FirstOffset(ctx, time.Time{})
	if err != nil {
		return Record{}, err
	}
	end, err := replayEnd(ctx, a, record.Declared)
	if err != nil {
		return Record{}, err
	}
	rewind := uncommittedRewind(a, record, max(a.Committed, logStart), end)
	next := Record{Series: record.Series, Offset: record.Offset, Rewind: rewind}
	return next, k.setRewind(ctx, a.Partition, record, next)
}

// uncommittedRewind returns the state in which the uncommitted offsets from first to before end are read. A
// declared restore is not a switchover: its outage is long, and the backlog may cancel timers that are due by now.
func uncommittedRewind(a Assignment, record Record, first, end int64) Rewind {
	if first >= end {
		return record.Rewind.becomeNormal(end, "")
	}
	offsets := describe(a.Partition, first, end)
	unreached := unreachedOffsets(a, record, end, record.Declared)
	if record.Declared {
		return record.Rewind.becomeReplaying(end, offsets+" may have run before the database was replaced", unreached)
	}
	return record.Rewind.becomeReplayingUncommitted(end, offsets, unreached)
}

// replayEnd returns the end of a replay. That is the end of the log, because a worker runs messages
// before it commits their offsets, and a producer may have sent a lost message again. Neither applies if
// the worker was drained, and no work is known to be lost.
func replayEnd(ctx context.Context, a Assignment, lost bool) (int64, error) {
	if a.Drained && !lost {
		return a.Committed, nil
	}
	end, err := a.EndOffset(ctx)
	return max(end, a.Committed), err
}

// setRewind stores the transition from previous to next, and the time of the restore that has caused it.
func (k *Keeper) setRewind(ctx context.Context, p Partition, previous, next Record) error {
	// A rebalance is likely just now. If it canceled a statement that commits, no worker would count the rewind.
	ctx, cancel := syncutil.WithGracePeriod(ctx, time.Second)
	defer cancel()
	return k.useStore(ctx, func(ctx context.Context) error {
		restored := next.Rewind.State != Normal || previous.Moved // otherwise the group is merely new
		if restored && !previous.ResumesAfterRelease(next) {
			if err := k.guard.Store.SetRestored(ctx, p); err != nil {
				return err
			}
		}
		return k.guard.Store.SetRewind(ctx, k.server, p, previous, next)
	})
}

// describe names the offsets from first to before end.
func describe(p Partition, first, end int64) string {
	if first == end {
		return fmt.Sprintf("offsets before %d of %s in group %q", end, p, p.Group)
	}
	return fmt.Sprintf("offsets %d to %d of %s in group %q", first, end-1, p, p.Group)
}
