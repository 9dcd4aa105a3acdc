package status

import (
	"context"
	"time"

	"github.com/ackafter/ackafter/internal/postgres/workertable"
)

func (r *reader) retention(ctx context.Context) error {
	if !r.canRead("retention") {
		return nil
	}
	s := &r.status
	var cleaned *time.Time
	const sql = `select extract(epoch from keep)::float8, cleaned_at from {schema}.retention where kind = 'processed'`
	return r.each(ctx, sql, nil, []any{&s.Retention.KeepSeconds, &cleaned}, func() {
		s.Retention.CleanedAt = orZero(cleaned)
		if s.Retention.expires() && cleaned != nil {
			s.add(Finding{
				Level: limits{warning: cleanerWarning}.level(s.At.Sub(*cleaned)), Code: RetentionIdle, Subject: "retention",
				Text: "no cleaner has run for " + s.Age(*cleaned), Advice: "Start one, or run `ackafter retention run`.",
			})
		}
	})
}

const canReadActivitySQL = `select has_table_privilege('pg_catalog.pg_stat_activity', 'select')`

func (r *reader) vacuum(ctx context.Context) error {
	var allowed bool
	err := r.each(ctx, canReadActivitySQL, nil, []any{&allowed}, func() {})
	if err != nil || !allowed || !r.canRead("worker_activity") {
		return err
	}
	var holder string
	var since time.Time
	return r.each(ctx, workertable.HoldSQL, nil, []any{&holder, &since}, func() {
		r.status.add(Finding{
			Level: limits{warning: vacuumWarning}.level(r.status.At.Sub(since)), Code: VacuumHeld, Subject: "vacuum",
			Text:   holder + " has held it back for at least " + r.status.Age(since) + ", so tables grow and queries slow down",
			Advice: "Unless it is a backup, end the transaction, drop the unused slot, or stop the standby's query.",
		})
	})
}
