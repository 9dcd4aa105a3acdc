package status

import (
	"context"
	"slices"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
)

// Each of these queries finds at most one message for each subscriber in $1.

// suspectSQL finds the message that the most workers have begun and not finished, within the period $2. The first two
// may have handled it beside other messages. From the third, it has run alone; see consumer.Config.CrashLimit.
const suspectSQL = `select name, message_id from unnest($1::text[]) given (name), lateral (select message_id from {schema}.begun_attempts
	where subscriber_id = name and attempts >= 3 and begun_at > now() - $2::interval order by attempts desc, begun_at desc limit 1) found`

// retrySuspectSQL is suspectSQL for delayed retries, which run alone from the second attempt. Their lease
// keeps them among the next that are due.
const retrySuspectSQL = `select name, message_id from unnest($1::text[]) given (name), lateral (
	select message_id from (select message_id, unfinished from {schema}.failed_messages
		where subscriber_id = name and ` + failedrow.Scheduled + ` order by next_attempt_at limit 1000) next
	where ` + failedrow.LeasedAfterCrash + ` order by unfinished desc limit 1) found`

// poisonSQL finds the latest message that was set aside for the reason $3, within the period $2.
const poisonSQL = `select name, message_id from unnest($1::text[]) given (name), lateral (
	select message_id from (select message_id, last_failed_at from {schema}.failed_messages
		where subscriber_id = name and reason between $3::text and $3::text order by reason desc, failed_at desc limit 100) latest
	where last_failed_at > now() - $2::interval order by last_failed_at desc limit 1) found`

// suspects looks for a poison message of each subscriber whose workers have crashed. A role that may not
// read the crash markers only lacks that detail.
func (r *reader) suspects(ctx context.Context) {
	names := r.namesOf(func(sub *Subscriber) bool {
		return !sub.IsDestination() && slices.ContainsFunc(sub.Workers, func(w Worker) bool { return w.hasCrashed(r.status.At) })
	})
	if len(names) == 0 {
		return
	}
	var name, id string
	found := []any{&name, &id}
	suspect := func() { r.subscriber(name).Suspect = id }
	r.each(ctx, poisonSQL, []any{names, crashPeriod, string(consumer.ReasonCrash)}, found, func() {
		if sub := r.subscriber(name); sub.SetAside.RequireAction.N > 0 {
			sub.poison = id
		}
	})
	r.each(ctx, retrySuspectSQL, []any{names}, found, suspect)
	if r.catalog.Can("select", "begun_attempts") {
		r.each(ctx, suspectSQL, []any{names, crashPeriod}, found, suspect)
	}
}
