package operator

import (
	"context"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/tables/horizon"
	"github.com/ackafter/ackafter/migrations"
)

// These statements select the kind of each subscriber's row in the table retention, and its consumer.Config.MinKeep.
const (
	minKeepsSQL   = `select $2::text || subscriber_id as kind, horizon from {schema}.horizons`
	noMinKeepsSQL = `select ''::text as kind, null::interval as horizon where false`
)

// periodsSQL follows the cleaner, which applies the longest of a subscriber's own period, that of the schema, and its
// MinKeep. A subscriber without a period of its own is listed only if its MinKeep applies. $1 is horizon.Unset, and $2 is
// horizon.SubscriberPrefix.
const periodsSQL = `select kind, round(extract(epoch from case when starts_with(kind, $2::text) then greatest(keep, schema_keep, horizon)
		else nullif(keep, $1::interval) end)::numeric / 86400, 3)::float8 as keep_days,
	cleaned_at as last_cleaned, examined_until
from (select kind::text collate "default" as kind, keep, cleaned_at, examined_until from {schema}.retention) recorded
	full join (select kind collate "default" as kind, horizon from min_keeps) needed using (kind)
	left join (select max(nullif(keep, $1::interval)) as schema_keep from {schema}.retention
		where kind in ('` + horizon.Processed + `', '` + horizon.Confirmed + `') having bool_or(kind = '` + horizon.Confirmed + `')) whole on true
where keep is not null or horizon > schema_keep
order by kind collate "C"`

// Retention reports the periods for which the cleaners keep each kind of row.
func Retention(ctx context.Context, pool *pgxpool.Pool, schema string) (Report, error) {
	report := Report{
		Title: "Retention",
		None:  "No retention is set, so nothing is deleted: see `ackafter retention run --help`.",
		Advice: "If processed has no period, only the listed subscribers' records expire. Unless they are listed, discarded messages and " +
			"actions have the period of their subscriber, and the timeline and receipts have the longest period.",
	}
	catalog, err := pgrole.ReadCatalog(ctx, pool, schema, "horizons")
	if err != nil {
		return report, err
	}
	minKeeps := minKeepsSQL
	if !catalog.Can("select", "horizons") {
		minKeeps = noMinKeepsSQL
		report.Advice += " A consumer with MinKeep can keep its records for longer: to see that, give this role the grants of a viewer again."
	}
	sql := "with min_keeps as (" + minKeeps + ")\n" + periodsSQL
	return report.read(ctx, pool, schema, migrations.Retention, sql, horizon.Unset, horizon.SubscriberPrefix)
}
