package status

import (
	"context"
	"slices"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/restore/replay"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
	"github.com/ackafter/ackafter/internal/tables/steprow"
)

// This file finds the calls and messages that keep a recovery open. Each may have succeeded in the lost database, and
// canceled a timer there.
//
// A message can fail or be postponed for ever, so the recovery waits only for the retries that are due by a fixed time.
// What has not succeeded then is unfinished, and an operator decides about it.

// retryPeriod is for how long after its declaration a recovery waits for retries. It exceeds the time in which a call
// with the default timeouts settles.
const retryPeriod = 3 * time.Minute

// maxUnfinished limits Recovery.Unfinished.
const maxUnfinished = 1000

// Unfinished is a message that may have succeeded before a restore, and that has failed or is postponed now.
type Unfinished struct {
	Subscriber string `json:"subscriber"`
	ID         string `json:"id"`
}

// lostWork is what a recovery has to settle, by the action that it needs.
type lostWork struct {
	needsList    bool      // a call for which the recovery waits is Resolvable
	resolvable   int64     // all such calls, because the operator's list has all
	compensation *OpenCall // one that must be resolved by its ID
	resolved     int64     // messages that only need a retry

	settledAt time.Time // of the calls that nothing repeats, if it has not passed
	repeated  *OpenCall // one that a request or an unstored message keeps repeating
	// retrying has the subscribers with a scheduled message. The value reports whether the recovery waits for such a retry.
	retrying map[string]bool

	unfinished int64 // the length that Recovery.Unfinished would have without its limit
}

// lostWorkReader has the facts by which a recovery judges its calls and messages.
type lostWorkReader struct {
	*Recovery
	status    *Status
	backupAt  time.Time       // the last heartbeat in the backup, or zero
	timerKeys map[string]bool // the keys that both a stored message and a scheduled event have
	noEffect  map[string]bool // the history's notes of the steps that were resolved since the declaration
	seen      map[Unfinished]bool
}

// timerKeysSQL uses a set operation, because no index has the key. Unlike a join, that is not quadratic without statistics.
const timerKeysSQL = `select message_key from {schema}.failed_messages where octet_length(message_key) > 0
intersect select convert_to(aggregateid, 'UTF8') from {schema}.outbox_scheduled where exists (select from {schema}.failed_messages)`

const resolutionsSQL = `select note from {schema}.operator_actions
where message_id = '' and subscriber_id = '' and action = 'resolve' and acted_at > $1::timestamptz`

// lostMessagesSQL selects the messages with a lost call. It adds those from before the declaration $2 that have a key in $3,
// and have run since or are about to. The first message of a key stands for those behind it.
const lostMessagesSQL = `select ` + storedMessageSQL + ` from {schema}.failed_messages where ` + failedrow.LostCall + `
union all select ` + storedMessageSQL + ` from {schema}.failed_messages
where cardinality($3::bytea[]) > 0 and message_key = any ($3) and ` + failedrow.LostCall + ` is not true and event_id is null
	and (` + failedrow.HandlerFailed + ` or ` + failedrow.HandlerWaits + `) and least(message_time, failed_at) < $2::timestamptz
	and (last_failed_at > $2 or ` + failedrow.Due + ` or ` + failedrow.Leased + `)
order by 1, 2`

// recovery reads what an open recovery waits for.
func (r *reader) recovery(ctx context.Context) {
	rec := r.status.Recovery
	if rec == nil {
		return
	}
	rec.lost.retrying = map[string]bool{}
	l := lostWorkReader{Recovery: rec, status: r.status, backupAt: r.status.lastHeartbeatInBackup(),
		timerKeys: map[string]bool{}, noEffect: map[string]bool{}, seen: map[Unfinished]bool{}}
	var key []byte
	var keys [][]byte
	r.each(ctx, timerKeysSQL, nil, []any{&key}, func() {
		l.timerKeys[string(key)] = true
		keys = append(keys, key)
	})
	var note string
	r.each(ctx, resolutionsSQL, []any{rec.Since}, []any{&note}, func() { l.noEffect[note] = true })
	for _, c := range r.openCalls(ctx, nil) {
		l.addCall(c)
	}
	var m storedMessage
	r.each(ctx, lostMessagesSQL, []any{replay.StepError, rec.Since, keys}, m.columns(), func() { l.addMessageWithoutCall(m) })
	for _, row := range r.rows {
		if row.Declared && !row.Abandoned() {
			rec.uncompared = append(rec.uncompared, row.Subscriber)
		}
	}
}

func (s *Status) lastHeartbeatInBackup() (at time.Time) {
	for _, sub := range s.All() {
		for _, w := range sub.Workers {
			if w.inBackup {
				at = latest(at, w.SeenAt)
			}
		}
	}
	return at
}

// waitsFor reports whether c keeps the recovery open. A call that had already failed in the backup matters only to the
// timers with its key, however often it fails again.
func (l *lostWorkReader) waitsFor(c OpenCall) bool {
	m := c.message
	switch {
	case c.assumed || m.lostCall:
		return true
	case !c.beforeRestore:
		return false
	case !m.exists(): // a replay may be repeating it, or it was in progress during the backup
		return !c.settled || (!c.hasFailed && c.SettledAt.After(l.backupAt))
	case m.failedAt.After(l.Since) || l.timerKeys[string(m.key)]:
		return true
	case m.lastFailedAt.After(l.Since):
		return m.requiresAction
	}
	return m.leased // its first attempt since the restore
}

func (l *lostWorkReader) addCall(c OpenCall) {
	lost, m := &l.lost, c.message
	if c.Resolvable() {
		lost.resolvable++
	}
	if !l.waitsFor(c) {
		return
	}
	// A provider that keeps timing out would otherwise ask for one resolution after another.
	isUncertainAgain := m.exists() && l.noEffect[steprow.ActionNote(c.StepID(), steprow.NoEffect)]
	switch {
	case isUncertainAgain:
		l.addMessage(m)
	case !c.settled && (c.assumed || c.AwaitsOperator()):
		lost.settledAt = latest(lost.settledAt, c.SettledAt)
	case c.Resolvable():
		lost.needsList = true
	case c.AwaitsOperator():
		lost.compensation = &c
	case m.exists():
		l.addMessage(m)
	default:
		lost.repeated = &c
	}
	l.seen[Unfinished{m.subscriber, m.id}] = true
}

// addMessageWithoutCall skips a message for which an open call stands.
func (l *lostWorkReader) addMessageWithoutCall(m storedMessage) {
	switch {
	case l.seen[Unfinished{m.subscriber, m.id}]:
	case m.requiresAction && m.blamed && (m.reason == consumer.ReasonPermanent || m.reason == consumer.ReasonFailed):
		l.lost.resolved++
	default:
		l.addMessage(m)
	}
}

func (l *lostWorkReader) addMessage(m storedMessage) {
	lost, id := &l.lost, Unfinished{m.subscriber, m.id}
	awaited := l.awaitsRetry(m)
	if m.scheduled() {
		lost.retrying[m.subscriber] = lost.retrying[m.subscriber] || awaited
	}
	if awaited || l.seen[id] || !l.status.hasScheduledWork() {
		return
	}
	lost.unfinished++
	if len(l.Unfinished) < maxUnfinished {
		l.Unfinished = append(l.Unfinished, id)
	}
}

// awaitsRetry reports whether the recovery waits for the next attempt of m. No failure after retriesEnd makes that true.
func (l *lostWorkReader) awaitsRetry(m storedMessage) bool {
	switch {
	case !m.scheduled():
		return false
	case m.reason == consumer.ReasonPermanent: // only an operator schedules such a message
		return true
	case m.leased:
		return m.lastFailedAt.Before(l.retriesEnd())
	}
	return m.nextAttempt.Before(l.retriesEnd())
}

func (r *Recovery) retriesEnd() time.Time { return r.Since.Add(retryPeriod) }

// hasScheduledWork reports whether a recovery holds anything.
func (s *Status) hasScheduledWork() bool {
	return len(s.Jobs) > 0 || slices.ContainsFunc(s.Destinations, func(d *Subscriber) bool { return d.Timers().N > 0 })
}
