package status

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
	"github.com/ackafter/ackafter/internal/tables/steprow"
	"github.com/ackafter/ackafter/internal/workers/workertable"
)

// The next three queries read the $2 oldest rows of one reason, for each subscriber in $1. The reason is a range,
// because only failed_messages_reason then has the order. Another index would lead through the rows of all reasons.

// postponedSQL finds the blocked message that has waited longest behind a postponed one.
const postponedSQL = `select name, found.* from unnest($1::text[]) given (name), lateral (
	select head.message_id, b.message_id, b.failed_at
	from (select message_id, message_key, failed_at from {schema}.failed_messages
		where subscriber_id = name and ` + failedrow.BehindAsRange + ` order by reason, failed_at limit $2::int8) b,
	lateral (select message_id, ` + failedrow.BeganPostponed + ` as postponed from {schema}.failed_messages
		where subscriber_id = name and message_key is not null and sha256(message_key) = sha256(b.message_key) order by sequence limit 1) head
	where head.postponed order by b.failed_at limit 1) found`

// dependencySQL finds the oldest message that has waited for a dependency of its handler since failed_at.
const dependencySQL = `select name, found.* from unnest($1::text[]) given (name), lateral (
	select message_id, reason, error, failed_at
	from (select message_id, reason, error, next_attempt_at, failed_at from {schema}.failed_messages
		where subscriber_id = name and ` + failedrow.HandlerWaitsAsRange + ` order by reason, failed_at limit $2::int8) oldest
	where ` + failedrow.BeganInOutage + ` order by failed_at limit 1) found`

// unsettledSQL finds the subscribers with a message that a step has stopped, which is always a permanent failure. It
// reports whether the step of any is still open. A finished step that has stopped one needs a resolution after that.
var unsettledSQL = `with stopped as materialized (select name, oldest.* from unnest($1::text[]) given (name),
	lateral (select message_id, error, last_failed_at from {schema}.failed_messages
		where subscriber_id = name and reason between 'permanent' and 'permanent' order by reason, failed_at limit $2::int8) oldest
	where ` + steprow.StoppedSQL + `)
select subscriber, exists (select from stopped m where m.name = subscriber and (
	select count(*) = 0 or bool_or(finished_at is null and state::text in ('started', 'undoing'))
		or strpos(m.error, '` + steprow.UncertainText + `') = 0 and not bool_or(finished_at > m.last_failed_at)
	from (` + steprow.OfMessage("m.name", "m.message_id") + `) steps) is not false),
	exists (select from stopped m where m.name = subscriber and strpos(m.error, '` + steprow.LifetimeText + `') > 0)
from (select distinct name from stopped) names (subscriber)`

func (r *reader) unsettled(ctx context.Context) {
	names := r.namesOf(func(sub *Subscriber) bool { return slices.Contains(sub.SetAside.reasons, consumer.ReasonPermanent) })
	if len(names) == 0 {
		return
	}
	var name string
	var unsettled, lacksLifetime bool
	args := []any{names, min(1000, share(3000, len(names), 100))}
	r.each(ctx, unsettledSQL, args, []any{&name, &unsettled, &lacksLifetime}, func() {
		s := &r.subscriber(name).SetAside
		s.hasUnsettled = unsettled
		s.hasSettled = !unsettled
		s.lacksLifetime = lacksLifetime
	})
}

// dependencyWait describes the message that has waited longest for a dependency. It is zero if none waits.
type dependencyWait struct {
	messageID, cause string
	since            time.Time
}

func (s *Subscriber) hasWaitingMessages() bool { return s.SetAside.Postponed.N > 0 && !s.Paused() }

func (r *reader) dependencies(ctx context.Context) {
	names := r.namesOf((*Subscriber).hasWaitingMessages)
	if len(names) == 0 {
		return
	}
	var name string
	var row failedrow.Row
	var wait dependencyWait
	args := []any{names, min(1000, share(3000, len(names), 100))}
	r.each(ctx, dependencySQL, args, []any{&name, &wait.messageID, &row.Reason, &row.Error, &wait.since}, func() {
		wait.cause = row.Cause()
		r.subscriber(name).dependency = wait
	})
}

const dependencyAdvice = "The handler reports an outage. Restore that dependency, and the messages continue by themselves."

// waitForDependency reports a long wait for a dependency. Beside a blocked worker, it only adds the error.
func (j *subscriberJudge) waitForDependency() {
	wait := j.dependency
	if wait.since.IsZero() {
		return
	}
	level := maxWait[KeyPostponed].level(j.now.Sub(wait.since))
	if j.has(WorkerBlocked) {
		level = Note
	}
	text := fmt.Sprintf("message %.100q has waited for a dependency for %s: %.300q", wait.messageID, j.status.Age(wait.since), wait.cause)
	j.add(level, KeyPostponed, text, dependencyAdvice)
}

// allPostponed reports a handler that postpones every message, for example because a provider's quota is used up.
func (j *subscriberJudge) allPostponed() {
	s := j.SetAside
	if s.Postponed.N < minFailures || j.Paused() || j.Unknown() {
		return
	}
	if j.has(KeyPostponed) || j.status.hasCause(j.Subscriber, Critical) { // another finding explains the wait
		return
	}
	from, _ := j.withoutSuccess()
	if wait := j.now.Sub(latest(from, s.postponedSince)); wait >= maxWait[Retrying].warning {
		text := j.items(s.Postponed, "is", "are") + " postponed, and none has succeeded for at least " + Span(wait)
		j.add(Warning, KeyPostponed, text, "`ackafter failures` shows what they wait for.")
	}
}

// postponedAdvice leaves the choice of consumer.TooEarly to operator.Place, which compares the messages' topics and queues.
const postponedAdvice = "`ackafter message` shows what the first one waits for. " +
	"Check that the message which it needs was sent, and has not failed. " +
	"If that message is behind it, see docs/operating.md#reordering-the-messages-of-a-key."

// postponed reports a handler that may be waiting for a message that cannot arrive before it stops waiting.
func (r *reader) postponed(ctx context.Context) {
	names := r.namesOf(func(sub *Subscriber) bool { return sub.hasWaitingMessages() && sub.SetAside.Blocked.N > 0 })
	if len(names) == 0 {
		return
	}
	s := r.status
	var name, head, blocked string
	var since time.Time
	args := []any{names, min(100, share(500, len(names), 20))}
	r.each(ctx, postponedSQL, args, []any{&name, &head, &blocked, &since}, func() {
		s.addWait(since, Finding{
			Code:       KeyPostponed,
			Subscriber: name,
			Text:       fmt.Sprintf("message %.100q is postponed, and %.100q with the same key has waited behind it for %s", head, blocked, s.Age(since)),
			Advice:     postponedAdvice,
		})
	})
}

const (
	// openStepsSQL selects what `ackafter steps` lists, and a running call that only repeats one that is older than $2.
	openStepsSQL = `select started_at from {schema}.steps
where finished_at is null and (` + steprow.OverdueOrFailed + ` or started_at < now() - $2::interval) order by started_at`

	pendingRequestsSQL = `select created_at from {schema}.api_idempotency
where state = 'pending' and created_at <= now() - $2::interval order by created_at`
)

// unfinished reports external calls and requests that lack their outcome. It omits the orphans
// without a row in step_uses, because finding those takes a scan.
func (r *reader) unfinished(ctx context.Context) {
	s := r.status
	// sql selects since when each row has waited. text is a format for their number and the age of the oldest.
	count := func(code Code, subject, sql, singular, plural, text, advice string) (q Queue) {
		sql = `select count(*), min(since), count(*) = $1::int8 from (` + sql + ` limit $1::int8) waiting (since) having count(*) > 0`
		r.each(ctx, sql, []any{totalCountRows, maxWait[code].warning}, []any{&q.N, &q.Oldest, &q.AtLeast}, nil)
		text = fmt.Sprintf(text, counted(q.Count, singular, plural), s.Age(q.Oldest))
		s.addWait(q.Oldest, Finding{Code: code, Subject: subject, Text: text, Advice: advice})
		return q
	}
	s.OpenSteps = count(OpenSteps, "steps", openStepsSQL, "external call has", "external calls have",
		"%s an unknown outcome, the oldest for %s", "List them with `ackafter steps`.")

	orphansSQL := `select r.finished_at ` + steprow.SQL{Catalog: r.catalog}.Unused() + ` and r.finished_at <= now() - $2::interval`
	count(Orphans, "steps", orphansSQL+` and r.step <> '`+steprow.PrepareStep+`'`, "external call has", "external calls have",
		"%s taken effect without committed work, the oldest %s ago", "List them with `ackafter steps orphans`.")
	count(Orphans, "steps", orphansSQL+` and r.step = '`+steprow.PrepareStep+`'`, "command has", "commands have",
		"%s not finished, although Prepare has committed a reservation or other changes, the oldest %s ago", "List them with `ackafter steps orphans`.")

	count(RequestsPending, "requests", pendingRequestsSQL, "request was", "requests were",
		"%s accepted with 202 and not finished, the oldest %s ago", "List them with `ackafter requests`.")
}

func (r *reader) vacuum(ctx context.Context) {
	var allowed bool
	r.each(ctx, `select has_table_privilege('pg_catalog.pg_stat_activity', 'select')`, nil, []any{&allowed}, nil)
	if !allowed {
		return
	}
	var holder string
	var since time.Time
	r.each(ctx, workertable.HoldSQL, nil, []any{&holder, &since}, func() {
		r.status.addWait(since, Finding{
			Code:    VacuumHeld,
			Subject: "vacuum",
			Text:    holder + " has held it back for at least " + r.status.Age(since) + ", so tables grow and queries slow down",
			Advice:  "Unless it is a backup, end the transaction, or stop the standby's query. For a slot, start its reader: dropping it loses the unread changes.",
		})
	})
}
