package status

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/postgres/horizon"
	"github.com/ackafter/ackafter/internal/postgres/workertable"
)

func (r *reader) retention(ctx context.Context) error {
	if !r.canRead("retention") {
		return nil
	}
	s := &r.status
	periods, err := horizon.ReadPeriods(ctx, r.tx, r.schema)
	inForce := periods.InForce()
	if err != nil || len(inForce) == 0 {
		return err
	}
	s.Retention.KeepSeconds = inForce[0].Seconds()
	var cleaned *time.Time
	err = r.each(ctx, `select cleaned_at from {schema}.retention where kind = 'processed'`, nil, []any{&cleaned}, func() {})
	if err != nil {
		return err
	}
	s.Retention.CleanedAt = orZero(cleaned)
	if s.Retention.expires() && cleaned != nil {
		s.add(Finding{
			Level: limits{warning: cleanerWarning}.level(s.At.Sub(*cleaned)), Code: RetentionIdle, Subject: "retention",
			Text: "no cleaner has run for " + s.Age(*cleaned), Advice: "Start one, or run `ackafter retention run`.",
		})
	}
	r.withoutPeriod(periods)
	return nil
}

// withoutPeriod reports the known subscribers whose records no cleaner deletes.
func (r *reader) withoutPeriod(periods horizon.Periods) {
	const maxNames = 5
	var names []string
	for _, name := range slices.Sorted(maps.Keys(r.subscribers)) {
		if !periods.Covers(name) && !r.subscribers[name].IsDestination() {
			names = append(names, Label(name))
		}
	}
	if len(names) == 0 {
		return
	}
	if len(names) > maxNames {
		names = append(names[:maxNames], "others")
	}
	r.status.add(Finding{
		Level: Note, Code: NoRetention, Subject: "retention",
		Text:   "the deduplication records of " + strings.Join(names, ", ") + " are kept forever, because no period applies to them",
		Advice: "Add the names to Config.Retention.Subscribers of an app, or give all records a period with `ackafter retention run --keep`.",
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
