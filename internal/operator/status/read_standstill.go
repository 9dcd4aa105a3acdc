package status

import (
	"context"
	"time"

	"github.com/ackafter/ackafter/internal/retry/failedrow"
)

// totalStandstillRows is the number of rows that all subscribers and reasons share, for each end of their periods.
const totalStandstillRows = 250

// standstillSQL reads the first and the last $5 rows of each subscriber, reason and period. A blocked row
// counts like the first row of its key, and not at all if that is postponed or about to run. A postponed row
// does not count even if it has met an outage, because that may have begun a second ago. The sample is per reason, so
// that many postponed or blocked messages cannot hide a few failed ones.
//
// The reason is a range, because only failed_messages_reason then has the order. The other end of the period is
// checked after the limit, because an index scan would not stop there.
const (
	storedSQL = `select message_id, message_key, reason, error, next_attempt_at, failed_at from {schema}.failed_messages
		where subscriber_id = name`

	standstillSQL = `select name, failed_at, coalesce(sha256(nullif(message_key, ''))::text, message_id), awaits_dependency,
	m.` + failedrow.Behind + `
from unnest($1::text[], $2::text[], $3::timestamptz[], $4::timestamptz[]) given (name, stored_as, since, until),
lateral (select distinct on (message_id) * from (
	(` + storedSQL + ` and (reason, failed_at) >= (stored_as, since) and reason <= stored_as order by reason, failed_at limit $5::int8)
	union all
	(` + storedSQL + ` and (reason, failed_at) <= (stored_as, until) and reason >= stored_as order by reason desc, failed_at desc limit $5::int8)) ends
	where failed_at between since and until) m,
lateral (select ` + failedrow.AwaitsDependency + ` as awaits_dependency from (
	select m.reason, m.error, m.next_attempt_at where m.` + failedrow.NotBehind + `
	union all
	(select reason, error, next_attempt_at from {schema}.failed_messages where m.` + failedrow.Behind + `
		and subscriber_id = name and message_key is not null and sha256(message_key) = sha256(m.message_key) order by sequence limit 1)) first
	where ` + failedrow.NotBehind + ` and not ` + failedrow.BeganPostponed + `) cause`
)

func (r *reader) standstills(ctx context.Context) {
	var names, reasons []string
	var froms, untils []time.Time
	for _, sub := range r.status.All() {
		from, until := sub.withoutSuccess()
		if sub.Unknown() || !from.Before(until) {
			continue
		}
		for _, reason := range sub.SetAside.reasons {
			names = append(names, sub.Name)
			reasons = append(reasons, string(reason))
			froms = append(froms, from)
			untils = append(untils, until)
		}
	}
	if len(names) == 0 {
		return
	}
	var name, key string
	var stored time.Time
	var awaitsDependency, blocked bool
	args := []any{names, reasons, froms, untils, min(5*minFailures, share(totalStandstillRows, len(names), minFailures))}
	r.each(ctx, standstillSQL, args, []any{&name, &stored, &key, &awaitsDependency, &blocked}, func() {
		s := &r.subscriber(name).standstill
		s.add(stored, key, awaitsDependency)
		switch {
		case blocked:
			s.blocked++
		case awaitsDependency:
			s.lastWait = latest(s.lastWait, stored)
		}
	})
}
