package checkpointtable

import "github.com/ackafter/ackafter/internal/restore/checkpoint"

// This file has the states of checkpoint.State in SQL, and the transitions that the database computes.
// checkpoint.Columns describes how the states are stored.

// These are conditions on a row. Each begins with a column, so that an alias can precede it.
const (
	normalSQL       = `rewind_state = ''`
	waitingSQL      = `rewind_state = 'waiting'`
	notWaitingSQL   = `rewind_state <> 'waiting'`
	notConfirmedSQL = `rewind_state <> 'confirmed'` // neither Confirmed nor GapConfirmed
	startedSQL      = `rewind_state = 'started'`    // Replaying, ReplayingUncommitted or GapWaiting

	// RewindingSQL is true in every state but Normal and GapWaiting.
	RewindingSQL = `rewind_state <> '' and (rewind_state, rewind_from) is distinct from ('started', ` + openEndSQL + `)`
	// HasGapSQL is true if no operator has decided about offsets that the group has skipped. A row can have
	// a gap in any state, because only a gap that follows a restore leads to GapWaiting.
	HasGapSQL = `gap_start is not null`
)

// CommittedSQL is the group's offset for which a Waiting row requests confirmation.
const CommittedSQL = `rewind_from`

// openEndSQL is checkpoint.OpenEnd.
const openEndSQL = "9223372036854775807"

// noteWithoutUnreachedSQL is the note without its unreached offsets. The rest must stay, because the note of
// a skipped gap has the end of the log.
const noteWithoutUnreachedSQL = `pg_catalog.split_part(rewind_note, '` + checkpoint.UnreachedPrefix + `', 1)`

// These are assignments.
const (
	// closeEndSQL replaces an open end with the offset reached by now.
	closeEndSQL = `rewind_from = case rewind_from when ` + openEndSQL + ` then next_offset else rewind_from end`
	// closeGapSQL forgets the gap, and closes the open end that it has caused.
	closeGapSQL = `gap_start = null, gap_end = null, ` + closeEndSQL

	// advanceStateSQL makes the row c Normal, unless its new checkpoint is below the end of a started replay.
	advanceStateSQL = `rewind_state = case when c.` + startedSQL + ` and given.next_offset < c.rewind_from then 'started' else '' end`

	// ExtendReplaySQL is for a restore that an operator records. The stored retries of a Normal row may have run like
	// any other message, so its last replay grows to the checkpoint, and loses its unreached offsets.
	ExtendReplaySQL = `rewind_from = case rewind_state when '' then greatest(rewind_from, next_offset) else rewind_from end,
	rewind_note = case rewind_state when '' then ` + noteWithoutUnreachedSQL + ` else rewind_note end`
)

// A Transition is an operator's change of state, in SQL. Both parts refer to the row c as it was before, and to
// the name of the table as $1.
type Transition struct {
	Where string // selects the rows to which it applies
	Set   string
}

// The transitions. They must not be modified.
var (
	// ConfirmRewind turns Waiting into Confirmed.
	ConfirmRewind = Transition{
		Where: waitingSQL,
		Set:   `rewind_state = 'confirmed'`,
	}
	// SkipRewind turns Waiting into Normal. It makes the committed offset the checkpoint, which workers of
	// every release understand.
	SkipRewind = Transition{
		Where: waitingSQL,
		Set:   `rewind_state = '', next_offset = ` + CommittedSQL,
	}
	// ConfirmGap turns a row with a gap into GapConfirmed, unless it is Waiting. It moves the checkpoint back
	// to the gap, which a running worker notices as it does a restore.
	ConfirmGap = Transition{
		Where: HasGapSQL + ` and ` + notWaitingSQL,
		Set:   `rewind_state = 'confirmed', rewind_note = '', next_offset = least(next_offset, gap_start), ` + closeGapSQL,
	}
	// SkipGap accepts a gap, and turns a row with an open end, such as GapWaiting, into Normal.
	SkipGap = Transition{
		Where: HasGapSQL,
		Set:   `rewind_state = case rewind_from when ` + openEndSQL + ` then '' else rewind_state end, ` + closeGapSQL,
	}
	// Release turns every state but Waiting into Normal, and forgets where the row was compared. It then holds
	// no timers until a worker compares it again. Call [RecordRestore] first.
	Release = Transition{
		Where: `(rewind_state in ('confirmed', 'started') or ` + normalSQL + ` and ` + StaleSQL + `)`,
		Set:   `rewind_state = '', server = null, ` + closeEndSQL,
	}
)
