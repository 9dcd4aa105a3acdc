package status

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/ackafter/ackafter/internal/tables/horizon"
)

const (
	cleanedSQL = `select cleaned_at, examined_until from {schema}.retention where kind = 'processed'`
	// Until a pass is complete, rows have been expiring since the latest change of a period.
	periodSetSQL = `select max(acted_at) from {schema}.operator_actions where message_id = '' and subscriber_id = '' and action = 'retention'`
)

// retention reports expired rows that stay. Only a pass without errors advances examined_until.
func (r *reader) retention(ctx context.Context) {
	if !r.canRead("retention") {
		return
	}
	var periods horizon.Periods
	periods, r.err = horizon.ReadPeriods(ctx, r.tx, r.schema)
	inForce := periods.InForce()
	if len(inForce) == 0 {
		return
	}
	var cleaned, examined pgtype.Timestamptz
	r.each(ctx, cleanedSQL, nil, []any{&cleaned, &examined}, nil)
	if cleaned.Valid && !examined.Valid {
		r.each(ctx, periodSetSQL, nil, []any{&examined}, nil)
	}
	s := r.status
	s.Retention.KeepSeconds = inForce[0].Seconds()
	s.Retention.CleanedAt = cleaned.Time
	switch {
	case !s.Retention.expires():
	case s.At.Sub(cleaned.Time) >= maxWait[RetentionIdle].warning:
		s.addWait(cleaned.Time, Finding{
			Code:    RetentionIdle,
			Subject: "retention",
			Text:    "no cleaner has run for " + s.Age(cleaned.Time),
			Advice:  "Start one, or run `ackafter retention run`.",
		})
	default:
		s.addWait(examined.Time, Finding{
			Code:    RetentionIdle,
			Subject: "retention",
			Text:    "expired rows stay: a cleaner runs, but has completed no pass for " + s.Age(examined.Time),
			Advice:  "Its log names the cause. If it is only slow, raise its DutyCycle or extend its Hours.",
		})
	}
	s.withoutPeriod(periods)
}

// withoutPeriod reports the known subscribers whose records no cleaner deletes.
func (s *Status) withoutPeriod(periods horizon.Periods) {
	const maxNames = 5
	var names []string
	for _, sub := range s.Subscribers {
		if !periods.Covers(sub.Name) {
			names = append(names, sub.Name)
		}
	}
	if len(names) > maxNames {
		names = append(names[:maxNames], "others")
	}
	if len(names) > 0 {
		s.add(Finding{
			Level:   Note,
			Code:    NoRetention,
			Subject: "retention",
			Text:    "the deduplication records of " + strings.Join(names, ", ") + " are kept forever, because no period applies to them",
			Advice: "Add the names to Config.Retention.Subscribers of an app, or give all records a period with `ackafter retention run --keep PERIOD`, " +
				"if that period suits every service in the schema.",
		})
	}
}
