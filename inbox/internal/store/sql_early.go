package store

import "github.com/ackafter/ackafter/internal/retry/failedrow"

// This file has the statements of retry_early.go. $1 is always the subscriber, and they need the settings of
// useIndexesSQL. Their examples use the rows u1 u2 d1 d2 c1 of one key, whose letters are topics. The head u1 is early.

// passableHead is the ID of the early head that the row f may pass, or null. Only this expression decides that.
//
// A row passes only rows of other topics that have been too early, and none that has failed itself. The first row
// after the head that f must not pass is the barrier, which must therefore be f. So d1 may pass. c1 may pass once
// d1 has been too early, even if an operator makes it due sooner. The table "own" only provides the k of ofKey.
const passableHead = `(select head.message_id
	from (select f.message_key) own (k),
	lateral (select message_id, topic, sequence, ` + failedrow.Early + ` as is_early
		from {failed} where ` + ofKey + `
		order by sequence limit 1) head,
	lateral (select sequence
		from {failed} where ` + ofKey + `
			and sequence > head.sequence
			and (topic = f.topic or topic not in ` + earlyTopics + `
				or ` + failedrow.NotBehind + `)
		order by sequence limit 1) barrier
	where head.is_early and head.topic <> f.topic and barrier.sequence = f.sequence)`

// earlyTopics lists the topics of the rows before f whose last attempt was too early.
const earlyTopics = `(select topic
				from {failed} where ` + ofKey + `
					and sequence < f.sequence and ` + failedrow.WasEarly + `
				order by sequence)`

// passedHead is passableHead for a row that has been given a turn, and null for any other. It replaces {passed head}
// once this process has seen an early retry. Until then, a row that is due goes back behind the head.
const passedHead = `case when f.` + failedrow.Scheduled + ` then ` + passableHead + ` end`

// nextTurnSQL returns the row whose turn follows that of the row $2: the first one from a topic that has not been
// tried. That is d1 after u1, and c1 after d1. If that row cannot run now, for example because its topic is
// among the paused topics $3, no later row takes its place.
const nextTurnSQL = `with previous as materialized (
	select message_key as k, sequence as tried_until
	from {failed} where ` + inIDRange + `
	order by message_id),

tried as materialized (
	select topic from previous, lateral (select topic
		from {failed} where ` + ofKey + ` and sequence <= tried_until
		order by sequence) earlier)

select message_id, ` + bodySize + `, reason
from previous, lateral (select *
	from {failed} where ` + ofKey + ` and sequence > tried_until
		and topic not in (select topic from tried)
	order by sequence limit 1) f
where ` + failedrow.Runnable + ` and ` + unpaused + ` and ` + passableHead + ` is not null`

// These statements make the row $2 due. They skip a locked row, whose worker may be waiting for the lock on the key.
const (
	giveTurnSQL  = makeUnlockedDue + ` and ` + failedrow.Behind + ` and ` + failedrow.Unscheduled
	wakeEarlySQL = makeUnlockedDue + ` and ` + failedrow.Early + ` and ` + failedrow.NotLeased + ` and not ` + failedrow.Due

	makeUnlockedDue = `update {failed} set next_attempt_at = now()
where {the row} and (select true from {failed} where {the row} for no key update skip locked)`
)
