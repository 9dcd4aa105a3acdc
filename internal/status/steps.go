package status

import (
	"context"
	"fmt"

	"github.com/ackafter/ackafter/internal/postgres/steprow"
)

// openStepsSQL leaves out a running call, unless it only repeats one that is older than $2.
const openStepsSQL = `select count(*), min(started_at), count(*) = $1::int8 from (select started_at from {schema}.steps
	where finished_at is null and ((busy_until < now()) is not false or started_at < now() - $2::interval)
	order by started_at limit $1::int8) oldest having count(*) > 0`

func (r *reader) steps(ctx context.Context) error {
	if !r.canRead("steps") {
		return nil
	}
	s := &r.status
	open := &s.OpenSteps
	return r.each(ctx, openStepsSQL, []any{countBudget, stepsWarning}, []any{&open.N, &open.Oldest, &open.AtLeast}, func() {
		s.add(Finding{
			Level: limits{warning: stepsWarning}.level(s.At.Sub(open.Oldest)), Code: OpenSteps, Subject: "steps",
			Text:   fmt.Sprintf("%s an unknown outcome, the oldest for %s", counted(open.Count, "external call has", "external calls have"), s.Age(open.Oldest)),
			Advice: "List them with `ackafter steps`.",
		})
	})
}

// orphans omits the steps of releases that record no uses, because finding those takes a scan.
func (r *reader) orphans(ctx context.Context) error {
	if !r.canRead("steps") || !r.canRead("step_uses") {
		return nil
	}
	sql := `select count(*), min(finished_at), count(*) = $1::int8 from (select r.finished_at ` +
		steprow.SQL{Schema: "{schema}", Catalog: r.catalog}.Unused() +
		` and r.finished_at <= now() - $2::interval limit $1::int8) orphans having count(*) > 0`
	s := &r.status
	var q Queue
	return r.each(ctx, sql, []any{countBudget, stepsWarning}, []any{&q.N, &q.Oldest, &q.AtLeast}, func() {
		s.add(Finding{
			Level: Warning, Code: Orphans, Subject: "steps",
			Text:   fmt.Sprintf("%s taken effect without committed work, the oldest %s ago", counted(q.Count, "external call has", "external calls have"), s.Age(q.Oldest)),
			Advice: "List them with `ackafter steps orphans`.",
		})
	})
}

const pendingRequestsSQL = `select count(*), min(created_at), count(*) = $1::int8 from (select created_at from {schema}.api_idempotency
	where state = 'pending' and created_at <= now() - $2::interval order by created_at limit $1::int8) oldest having count(*) > 0`

func (r *reader) pendingRequests(ctx context.Context) error {
	if !r.canRead("api_idempotency") {
		return nil
	}
	s := &r.status
	var q Queue
	return r.each(ctx, pendingRequestsSQL, []any{countBudget, requestsWarning}, []any{&q.N, &q.Oldest, &q.AtLeast}, func() {
		s.add(Finding{
			Level: Warning, Code: RequestsPending, Subject: "requests",
			Text:   fmt.Sprintf("%s accepted with 202 and not finished, the oldest %s ago", counted(q.Count, "request was", "requests were"), s.Age(q.Oldest)),
			Advice: "List them with `ackafter requests`.",
		})
	})
}
