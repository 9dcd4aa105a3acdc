package checkpoint

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// This file decides whether a rewind requires an operator's confirmation. A risk is the text that tells the
// operator why. It is empty if the worker may go back by itself.

const noCheckpointNote = "the database has no checkpoint of this partition: if it has the effects of the messages " +
	"but lost the library's tables, as after a partial dump or a changed Schema, reading them again repeats the effects"

// target returns the offset up to which the database is known to be complete. If it is older than
// the series s, that may not be certain, and risk explains the decision that an operator has to make.
func target(s series, record Record, committed int64) (offset int64, risk string) {
	switch {
	case record.Series == s.id:
		return record.Offset, ""
	case record.hasCheckpoint() && record.Offset >= s.first:
		return s.first, ""
	case record.hasCheckpoint():
		return record.Offset, fmt.Sprintf("after this checkpoint, the group moved to offset %d by a reset or without checkpoints; "+
			"the rewind also processes any messages that a reset skipped", s.first)
	case s.initial && s.first == committed: // the group has not settled any message yet
		return committed, ""
	case s.initial:
		return s.first, noCheckpointNote
	}
	return s.first, fmt.Sprintf("%s; if it also lacks messages before offset %d, stop the workers and reset the group's offset to before them",
		noCheckpointNote, s.first)
}

// checkAge describes the risk if the lost work may be older than the limit, and otherwise returns "".
// age is the time since the checkpoint at the offset to was written.
func (k *Keeper) checkAge(ctx context.Context, a Assignment, to int64, age time.Duration) (risk string, err error) {
	limit := k.guard.Limit
	if to == a.Committed { // nothing is repeated
		return "", nil
	}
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

// withDeletion adds to risk that a rewind to the offset to can begin only at retained. risk may be the stored
// note of a waiting rewind, which may say so already.
func withDeletion(risk string, to, retained int64) string {
	const deleted = "Kafka has deleted the messages before offset"
	if retained == to || strings.HasPrefix(risk, deleted) {
		return risk
	}
	return strings.TrimSuffix(fmt.Sprintf("%s %d, so only a later backup has their effects; %s", deleted, retained, risk), "; ")
}
