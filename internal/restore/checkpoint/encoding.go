package checkpoint

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/ackafter/ackafter/internal/restore/replay"
)

// Columns is the stored form of a [Rewind]. Workers of several releases share it, so it never changes.
// Only this file interprets it in Go, and only state.go of package checkpointtable does in SQL.
//
//	state                 State      From                    Note
//	Normal                empty      end of the last replay  that of the last rewind
//	Waiting               waiting    committed offset        the risk, never empty
//	Confirmed             confirmed  committed offset        the risk, never empty
//	Replaying             started    end of the replay       which offsets are read again
//	ReplayingUncommitted  started    end of the replay       the offsets, and uncommittedSuffix
//	GapWaiting            started    OpenEnd                 which offsets may be lost
//	GapConfirmed          confirmed  end of the last replay  empty
//
// From is negative if there has been no replay. In every state, the messages below it may have run before a
// restore. The note of a replay may end with the offsets that no worker had reached. That of GapWaiting ends with the
// end of the log, and the messages below that offset may have run before too.
type Columns struct {
	State string // rewind_state
	From  int64  // rewind_from, or -1 for null
	Note  string // rewind_note, or "" for null
}

// The values of Columns.State.
const (
	storedNormal    = ""
	storedWaiting   = "waiting"
	storedConfirmed = "confirmed"
	storedStarted   = "started"
)

// OpenEnd is the end of a replay that includes every offset. It is stored.
const OpenEnd int64 = math.MaxInt64

// Decode returns the rewind that c describes.
func (c Columns) Decode() Rewind {
	r := Rewind{
		State:     c.decodeState(),
		end:       max(c.From, decodeLogEnd(c.Note)),
		unreached: decodeUnreached(c.Note),
		note:      c.Note,
		columns:   c,
	}
	if r.State == Waiting {
		r.committed = c.From
	}
	return r
}

func (c Columns) decodeState() State {
	switch c.State {
	case storedNormal:
		return Normal
	case storedWaiting:
		return Waiting
	case storedConfirmed:
		if c.Note == "" {
			return GapConfirmed
		}
		return Confirmed
	case storedStarted:
		if c.From == OpenEnd {
			return GapWaiting
		}
		if describesUncommitted(c.Note) {
			return ReplayingUncommitted
		}
		return Replaying
	}
	return Unknown
}

// Columns returns the stored form of r.
func (r Rewind) Columns() Columns { return r.columns }

// encode returns the columns for a state that a worker may enter.
func encode(state State, from int64, note string) Columns {
	c := Columns{State: storedNormal, From: from, Note: note}
	switch state {
	case Waiting:
		c.State = storedWaiting
	case Replaying, GapWaiting:
		c.State = storedStarted
	}
	return c
}

// uncommittedSuffix follows the offsets in the note of ReplayingUncommitted. It is stored data. A note without it
// may follow a switchover or a declared restore.
const uncommittedSuffix = " were not committed, and may have run before the database was replaced"

// describesUncommitted reports whether note ends with uncommittedSuffix, apart from its unreached offsets. The
// same words earlier in the note do not count, because they may be part of a group's name.
func describesUncommitted(note string) bool {
	return strings.HasSuffix(note, uncommittedSuffix+encodeUnreached(decodeUnreached(note)))
}

// UnreachedPrefix precedes the offsets that no worker had reached, at the end of a replay's note. They are part of
// the note because the workers of every release replace that at the next restore, when these offsets may have run.
const UnreachedPrefix = "; no worker had reached offsets "

const unreachedFormat = UnreachedPrefix + "%d to %d"

// encodeUnreached returns the end of a note, or "" if there are no offsets.
func encodeUnreached(offsets replay.Offsets) string {
	if offsets.First >= offsets.End {
		return ""
	}
	return fmt.Sprintf(unreachedFormat, offsets.First, offsets.End-1)
}

// decodeUnreached returns the offsets with which note ends, or the zero value. The same words earlier in the
// note do not count, because they may be part of a group's name.
func decodeUnreached(note string) replay.Offsets {
	start := strings.LastIndex(note, UnreachedPrefix)
	if start < 0 {
		return replay.Offsets{}
	}
	suffix := note[start:]
	var first, last int64
	_, err := fmt.Sscanf(suffix, unreachedFormat, &first, &last)
	if err != nil || fmt.Sprintf(unreachedFormat, first, last) != suffix {
		return replay.Offsets{}
	}
	return replay.Offsets{First: first, End: last + 1}
}

// logEndPrefix precedes the offset with which the note of GapWaiting ends. An operator who accepts the gap
// closes the open end at the checkpoint, but the messages from there to this offset may still have run before.
const logEndPrefix = "; the log ended before offset "

func encodeLogEnd(end int64) string { return logEndPrefix + strconv.FormatInt(end, 10) }

// decodeLogEnd returns the offset with which note ends, or -1.
func decodeLogEnd(note string) int64 {
	_, text, found := strings.CutLast(note, logEndPrefix)
	if !found {
		return -1
	}
	end, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return -1
	}
	return end
}
