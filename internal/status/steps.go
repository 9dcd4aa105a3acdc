package status

import (
	"context"
	"fmt"
)

const openStepsSQL = `select count(*), min(started_at), count(*) = $1::int8 from (select started_at from {schema}.steps
	where finished_at is null and (busy_until < now()) is not false order by started_at limit $1::int8) oldest having count(*) > 0`

func (r *reader) steps(ctx context.Context) error {
	if !r.canRead("steps") {
		return nil
	}
	s := &r.status
	open := &s.OpenSteps
	return r.each(ctx, openStepsSQL, []any{countBudget}, []any{&open.N, &open.Oldest, &open.AtLeast}, func() {
		s.add(Finding{
			Level: limits{warning: stepsWarning}.level(s.At.Sub(open.Oldest)), Code: OpenSteps, Subject: "steps",
			Text:   fmt.Sprintf("%s an unknown outcome, the oldest for %s", counted(open.Count, "external call has", "external calls have"), s.Age(open.Oldest)),
			Advice: "List them with `ackafter steps`.",
		})
	})
}
