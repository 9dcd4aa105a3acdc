package status

import (
	"context"
	"time"

	"github.com/ackafter/ackafter/internal/retry/failedrow"
)

// commonError is an error of the largest group among a subscriber's recent failures.
type commonError struct {
	text     string
	messages int64
}

// commonErrorSQL groups the $4 newest rows of each subscriber and reason, as far as they have failed since $3.
// The reason is a range, because only failed_messages_reason then has the order.
const commonErrorSQL = `select distinct on (name) name, min(left(error, 600)), count(*)
from unnest($1::text[], $2::text[], $3::timestamptz[]) given (name, stored_as, since),
	lateral (select error, error_signature, last_failed_at from {schema}.failed_messages
		where subscriber_id = name and reason between stored_as and stored_as order by reason desc, failed_at desc limit $4::int8) newest
where last_failed_at >= since
group by name, stored_as, coalesce(error_signature, left(error, 200))
order by name, count(*) desc, max(last_failed_at) desc`

// commonErrors finds the cause of an incident, of which the latest error may be a rare exception.
func (r *reader) commonErrors(ctx context.Context) {
	var names, reasons []string
	var since []time.Time
	for _, sub := range r.status.All() {
		hasFailed := len(filter(sub.Workers, func(w Worker) bool { return w.RecentFailed > 0 })) > 0
		if !hasFailed && sub.standstill.messages == 0 {
			continue
		}
		from, _ := sub.withoutSuccess()
		for _, reason := range sub.SetAside.reasons {
			if !failedrow.HasOnlyWaited(reason) {
				names = append(names, sub.Name)
				reasons = append(reasons, string(reason))
				since = append(since, earliest(from, r.status.At.Add(-minStandstillSpan)))
			}
		}
	}
	if len(names) == 0 {
		return
	}
	var name string
	var common commonError
	args := []any{names, reasons, since, min(200, share(1000, len(names), 20))}
	r.each(ctx, commonErrorSQL, args, []any{&name, &common.text, &common.messages}, func() { r.subscriber(name).commonError = common })
}
