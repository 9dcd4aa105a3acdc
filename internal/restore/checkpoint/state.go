package checkpoint

import "github.com/ackafter/ackafter/internal/restore/replay"

// State says whether a partition is read again, and who must act next. README.md has the diagram.
//
// A worker that starts a partition changes the state with the become methods below, and its checkpoints end
// a replay ([Store.Advance]). The transitions of operators are in package checkpointtable. Timers wait in
// every state but Normal, and for a part of ReplayingUncommitted.
type State int

const (
	// Normal means that no rewind is pending or in progress.
	Normal State = iota

	// Waiting means that the checkpoint is behind the committed offset, and that reading again has a risk,
	// which the note explains. No worker reads the partition until an operator confirms or skips the rewind.
	Waiting

	// Confirmed means that an operator has confirmed a waiting rewind. The next worker that starts the
	// partition begins the replay, unless the group's offset has been reset since.
	Confirmed

	// Replaying means that a worker reads messages that may have run before a restore. It lasts until a
	// checkpoint reaches the end of the replay.
	Replaying

	// ReplayingUncommitted is like Replaying, but the database has the effects of all committed offsets, as
	// after a planned switchover. Only messages that ran after the last commit may be lost. Timers therefore wait
	// only until the checkpoint is at the unreached offsets, if those are known, and not for the whole backlog.
	ReplayingUncommitted

	// GapWaiting means that the group's offset was set beyond the checkpoint after a restore. Workers read on
	// from that offset. Until an operator confirms or skips the gap, the replay has no end: the skipped
	// messages may cancel any timer, and a producer may send them again at any offset. Confirming the gap leads
	// to GapConfirmed. Skipping it leads directly to Normal.
	GapWaiting

	// GapConfirmed means that an operator has moved the checkpoint back to the start of a gap. The next worker
	// that starts the partition begins the replay, even if the group's offset has no mark.
	GapConfirmed

	// Unknown is a stored state that this release does not define. Workers treat it as Normal, but timers wait.
	Unknown
)

// isConfirmed reports whether an operator has asked for a replay that no worker has started.
func (s State) isConfirmed() bool { return s == Confirmed || s == GapConfirmed }

// awaitsStart reports whether there is a rewind that no worker has started.
func (s State) awaitsStart() bool { return s == Waiting || s.isConfirmed() }

// isStarted reports whether a worker has begun a replay that has not ended.
func (s State) isStarted() bool {
	return s == Replaying || s == ReplayingUncommitted || s == GapWaiting
}

// Rewind is the state of a partition, and what is known about its latest rewind, also after that has ended.
// [Columns.Decode] and the become methods create it. The zero value is Normal, without any replay.
type Rewind struct {
	State State

	// committed is the group's offset for which confirmation was requested. It is set only in Waiting.
	committed int64
	// end is the offset below which messages may have run before a restore; see replay.Ends. It shares a column
	// with committed, so in Waiting and Confirmed it is the committed offset.
	end int64
	// unreached are the offsets below end that no worker had reached before the restore, if any are known.
	unreached replay.Offsets
	// note explains the rewind to operators.
	note string

	// columns is the stored form, from which all other fields are decoded. The become methods encode and then
	// decode, so that a worker has the same value as one that reads the row later.
	columns Columns
}

// becomeWaiting asks an operator whether to go back from the committed offset, which replaces the end of any
// earlier replay. risk must not be empty, because a confirmed row without a note decodes as GapConfirmed.
func (r Rewind) becomeWaiting(committed int64, risk string) Rewind {
	return encode(Waiting, committed, risk).Decode()
}

// becomeReplaying begins a replay up to end, or up to the end of an earlier one if that is later. If r has
// an open end, the result keeps it and therefore decodes as GapWaiting, because an operator must decide about the gap.
func (r Rewind) becomeReplaying(end int64, note string, unreached replay.Offsets) Rewind {
	if r.hasOpenEnd() {
		return r.becomeGapWaiting(end, note)
	}
	return encode(Replaying, max(end, r.end), note+encodeUnreached(unreached)).Decode()
}

// becomeReplayingUncommitted is becomeReplaying for a database that has every committed offset. offsets names
// the messages for operators.
func (r Rewind) becomeReplayingUncommitted(end int64, offsets string, unreached replay.Offsets) Rewind {
	return r.becomeReplaying(end, offsets+uncommittedSuffix, unreached)
}

// becomeGapWaiting asks an operator whether to read the offsets that the group has skipped after a restore.
// If the operator accepts the gap, the messages below logEnd still may have run before.
func (r Rewind) becomeGapWaiting(logEnd int64, note string) Rewind {
	return encode(GapWaiting, OpenEnd, note+encodeLogEnd(logEnd)).Decode()
}

// becomeNormal concludes a restore after which nothing is left to read again. The messages below end may still
// have run before, which matters for those that are stored for a retry.
func (r Rewind) becomeNormal(end int64, note string) Rewind {
	return encode(Normal, max(end, r.end), note).Decode()
}

// hasOpenEnd reports whether every message may have run before a restore, because of an undecided gap.
func (r Rewind) hasOpenEnd() bool { return r.end == OpenEnd }

// reached returns the first offset that no worker had reached before the restore, or end if that is unknown.
func (r Rewind) reached() int64 {
	if r.unreached == (replay.Offsets{}) {
		return r.end
	}
	return r.unreached.First
}
