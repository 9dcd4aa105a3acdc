package failures

import "strings"

// The column sequence orders the messages of a key, but discarded_messages lacks it. A discard therefore records
// that number in the member discard_sequence of properties, and a restore removes it. The member is stored data.
// Workers of every release ignore it, which matters because a release before 1.0 restores a row with the member.
const (
	recordedSequence = `properties -> 'discard_sequence'`

	// withSequence leaves alone the values that withoutSequence could not bring back. No runner stores them.
	withSequence = `case when jsonb_typeof(properties) <> 'object' or properties = '{}' then properties
	else coalesce(properties, '{}') || jsonb_build_object('discard_sequence', sequence) end`

	withoutSequence = `case when ` + recordedSequence + ` is null then properties else nullif(properties - 'discard_sequence', '{}') end`
)

// restoreOrder sorts the rows of [Store.restorable]. Numbers and times cannot be compared with each other, so it uses
// the numbers of a key only if all of its rows have one.
const restoreOrder = `case when every(sequence is not null) over (partition by subscriber_id, sha256(message_key)) then sequence end,
	first_failed_at, message_id`

// discardedSequence returns the expression for the number that a discard has recorded, which may be null.
func (c capabilities) discardedSequence() string {
	if !c.hasProperties() {
		return noSequence
	}
	return recordedSequence
}

const noSequence = "null::jsonb"

// movedValues is [capabilities.movedColumns] with an expression in place of the column properties.
func (c capabilities) movedValues(properties string) string {
	return strings.Replace(c.movedColumns(), "properties", properties, 1)
}
