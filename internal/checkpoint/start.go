package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ackafter/ackafter/internal/syncutil"
)

// ErrExpired reports that Kafka has deleted messages whose effects the database has lost.
var ErrExpired = errors.New("the database has lost messages that Kafka has already deleted")

// ConfirmCommand is part of the reason of a worker whose rewind waits for confirmation.
const ConfirmCommand = "ackafter rewinds confirm"

var errUnconfirmed = errors.New("check the external calls of these messages, which will be repeated, and then run `" +
	ConfirmCommand + " --subscriber NAME --yes`")

// Assignment is a partition that the group has given to this worker.
type Assignment struct {
	Partition Partition
	// Committed is the group's offset. It is negative if there is none for this topic ID.
	Committed int64
	// Mark is the mark in the metadata of that offset, or empty.
	Mark string
	// FirstOffset returns the offset of the first message whose timestamp is not before t, or a
	// negative number if there is none. For the zero time, it returns the start of the log.
	FirstOffset func(ctx context.Context, t time.Time) (int64, error)
}

// Start compares a committed offset with its checkpoint, and returns a Tracker that has the offset
// to read from. The source should commit that offset at once, so that it is marked.
//
// Start waits while the database is unavailable or a rewind requires confirmation. It returns only
// the error of ctx, or one that wraps [ErrExpired], which must end the source.
func (k *Keeper) Start(ctx context.Context, a Assignment) (*Tracker, error) {
	var t *Tracker
	err := k.guard.retry(ctx, a.Partition, func() (err error) {
		t, err = k.tryStart(ctx, a)
		return err
	})
	if err != nil {
		return nil, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.trackers[t] = struct{}{}
	return t, nil
}

func (k *Keeper) tryStart(ctx context.Context, a Assignment) (*Tracker, error) {
	record, err := k.open(ctx, a.Partition)
	if err != nil {
		return nil, err
	}
	t := &Tracker{keeper: k, partition: a.Partition, start: a.Committed, last: a.Committed, stored: record}
	m, marked := k.ownMark(ctx, a)
	switch {
	case a.Committed < 0:
		t.unread = true
	case !marked, record.Series > m.series.id: // a later series has not reached Kafka, or an old offset was put back
		t.beginSeries(a.Committed)
	case record.Series == m.series.id && record.Offset >= a.Committed && record.State != Waiting:
		t.series = m.series
	default:
		to, err := k.rewind(ctx, a, m.series, record)
		if err != nil {
			return nil, err
		}
		t.start = to
		t.last = to
		t.series = m.series
		t.series.first = min(m.series.first, to)
		t.stored = Record{Series: m.series.id, Offset: to}
	}
	return t, nil
}

// open returns the record of p, which it creates if necessary. Create also fails until a restore that
// is in progress has finished, so nothing is decided from a table that is half loaded.
func (k *Keeper) open(ctx context.Context, p Partition) (record Record, err error) {
	err = k.useStore(ctx, func(ctx context.Context) error {
		if _, err := k.load(ctx); err != nil { // verifies the server
			return err
		}
		if err := k.guard.Store.Create(ctx, p); err != nil {
			return err
		}
		records, err := k.load(ctx, p)
		record = records[p]
		return err
	})
	return record, err
}

// ownMark returns the mark of the committed offset, if this subscriber has committed it.
func (k *Keeper) ownMark(ctx context.Context, a Assignment) (m mark, ok bool) {
	m, ok = parseMark(a.Mark)
	if !ok || m.offset != a.Committed {
		return m, false
	}
	if m.owner != ownerOf(k.guard.Subscriber, a.Partition) {
		k.guard.Logger.WarnContext(ctx, "another subscriber committed this group's offset, unless it was copied from another group: "+
			"subscribers that share a group each miss the messages that the other gets, so give each its own",
			"ackafter.stream", a.Partition.String(), "messaging.consumer.group.name", a.Partition.Group)
		return m, false
	}
	return m, true
}

// rewind returns the offset from which a database that is behind the committed offset of the series
// s has to read again. It returns errUnconfirmed until an operator has confirmed a rewind that needs it.
func (k *Keeper) rewind(ctx context.Context, a Assignment, s series, record Record) (to int64, err error) {
	to, risk := target(s, record)
	to = min(to, a.Committed)
	r := Rewind{Partition: a.Partition, Series: s.id, From: a.Committed, To: to}
	lost := describeLoss(a, to)
	unconfirmed := fmt.Errorf("the database has lost the effects of %s: %w", lost, errUnconfirmed)
	known := record.Series == s.id && record.RewindFrom == a.Committed
	if known && record.State == Waiting {
		return 0, unconfirmed
	}
	if err := checkRetained(ctx, a, to); err != nil {
		return 0, err
	}
	switch {
	case known && record.State == Started: // by the previous owner of the partition
		return to, nil
	case known && record.State == Confirmed:
		risk = ""
	case record.State == Waiting:
		risk = "the committed offset changed while the rewind waited for confirmation"
	case risk == "" && to < a.Committed:
		risk, err = k.checkAge(ctx, a, to, min(record.Age, s.age()))
		if err != nil {
			return 0, err
		}
	}
	r.State, r.Note = rewindState(r, lost, risk)
	if err := k.recordRewind(ctx, record, r); err != nil {
		return 0, err
	}
	if r.State == Waiting {
		return 0, unconfirmed
	}
	return to, nil
}

// rewindState returns the state in which r is stored, and its note. Unless risk is empty, the
// rewind requires confirmation, and risk is the note.
func rewindState(r Rewind, lost, risk string) (state State, note string) {
	note = lost + " are read again, because the database had lost their effects"
	switch {
	case risk != "":
		return Waiting, risk
	case r.To == r.From: // only the first checkpoint of the series was lost
		return "", note
	}
	return Started, note
}

// recordRewind stores r, and counts and logs it if it has started.
func (k *Keeper) recordRewind(ctx context.Context, record Record, r Rewind) error {
	// A rebalance is likely just now. If it canceled a statement that commits, no worker would count the rewind.
	ctx, cancel := syncutil.WithGracePeriod(ctx, time.Second)
	defer cancel()
	err := k.useStore(ctx, func(ctx context.Context) error { return k.guard.Store.SetRewind(ctx, k.server, record, r) })
	if err == nil && r.State == Started {
		k.guard.rewinds.Add(1)
		k.guard.Logger.WarnContext(ctx, "rewinding: the database has lost acknowledged work, which is read again",
			"ackafter.stream", r.Partition.String(), "ackafter.rewind.from", r.From, "ackafter.rewind.to", r.To)
	}
	return err
}

// describeLoss names the offsets from to up to the committed one.
func describeLoss(a Assignment, to int64) string {
	if to == a.Committed {
		return fmt.Sprintf("offsets before %d of %s in group %q", to, a.Partition, a.Partition.Group)
	}
	return fmt.Sprintf("offsets %d to %d of %s in group %q", to, a.Committed-1, a.Partition, a.Partition.Group)
}

// target returns the offset up to which the database is known to be complete. If it is older than
// the series s, that may not be certain, and risk explains the decision that an operator has to make.
func target(s series, record Record) (offset int64, risk string) {
	switch {
	case record.Series == s.id:
		return record.Offset, ""
	case record.Series == 0 && s.initial, record.Series != 0 && record.Offset >= s.first:
		return s.first, ""
	case record.Series == 0:
		return s.first, fmt.Sprintf("the database is older than the first checkpoint, at offset %d; "+
			"if it also lacks earlier messages, stop the workers and reset the group's offset to before them", s.first)
	}
	return record.Offset, fmt.Sprintf("after this checkpoint, the group moved to offset %d by a reset or without checkpoints; "+
		"the rewind also processes any messages that a reset skipped", s.first)
}

// checkRetained returns ErrExpired if the log no longer has the offset to.
func checkRetained(ctx context.Context, a Assignment, to int64) error {
	first, err := a.FirstOffset(ctx, time.Time{})
	if err != nil || first <= to || to == a.Committed {
		return err
	}
	return fmt.Errorf("%w: offsets %d to %d of %s; restore a later backup, or accept the loss and continue with the remaining messages: "+
		"stop the workers, and run kafka-consumer-groups --group %s --topic %s:%d --reset-offsets --to-earliest --execute",
		ErrExpired, to, min(first, a.Committed)-1, a.Partition, a.Partition.Group, a.Partition.Topic, a.Partition.Number)
}

// checkAge describes the risk if the lost work may be older than the limit, and otherwise returns "".
// age is the time since the checkpoint at the offset to was written.
func (k *Keeper) checkAge(ctx context.Context, a Assignment, to int64, age time.Duration) (risk string, err error) {
	limit := k.guard.Limit
	if limit < 0 {
		return "Config.RewindLimit requires confirmation of every rewind", nil
	}
	if age <= limit {
		return "", nil
	}
	// An idle partition has an old checkpoint, but no message is processed before it is produced.
	recent, err := a.FirstOffset(ctx, time.Now().Add(-limit))
	if err != nil || recent == to {
		return "", err
	}
	return fmt.Sprintf("the lost work may be %v old, and Config.RewindLimit is %v", age.Round(time.Second), limit), nil
}
