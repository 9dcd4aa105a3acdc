package status

import (
	"context"
	"slices"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
)

// suspectSQL finds the message that the most workers have begun and not finished, within the period $2. The first two
// may have handled it beside other messages. From the third, it has run alone; see consumer.Config.CrashLimit.
const suspectSQL = `select message_id from {schema}.begun_attempts
where subscriber_id = $1::text and attempts >= 3 and begun_at > now() - $2::interval order by attempts desc, begun_at desc limit 1`

// retrySuspectSQL is suspectSQL for delayed retries, which run alone from the second attempt. Their lease
// keeps them among the next that are due.
const retrySuspectSQL = `select message_id from (select message_id, unfinished from {schema}.failed_messages
	where subscriber_id = $1::text and ` + failedrow.Scheduled + ` order by next_attempt_at limit 1000) next
where ` + failedrow.LeasedAfterCrash + ` order by unfinished desc limit 1`

// poisonSQL finds the latest message that was set aside for the reason $3, within the period $2.
const poisonSQL = `select message_id from (select message_id, last_failed_at from {schema}.failed_messages
	where subscriber_id = $1::text and reason = $3::text order by failed_at desc limit 100) latest
where last_failed_at > now() - $2::interval order by last_failed_at desc limit 1`

// suspects looks for a poison message of each subscriber whose workers have crashed. A role that may not
// read the crash markers only lacks that detail.
func (r *reader) suspects(ctx context.Context) {
	for _, sub := range r.status.Subscribers {
		if !slices.ContainsFunc(sub.Workers, func(w Worker) bool { return w.hasCrashed(r.status.At) }) {
			continue
		}
		if sub.SetAside.RequireAction.N > 0 {
			r.each(ctx, poisonSQL, []any{sub.Name, crashPeriod, string(consumer.ReasonCrash)}, []any{&sub.poison}, nil)
		}
		if sub.SetAside.Retrying.N > 0 {
			r.each(ctx, retrySuspectSQL, []any{sub.Name}, []any{&sub.Suspect}, nil)
		}
		if r.catalog.Can("select", "begun_attempts") {
			r.each(ctx, suspectSQL, []any{sub.Name, crashPeriod}, []any{&sub.Suspect}, nil)
		}
	}
}
