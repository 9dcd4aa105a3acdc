package retention

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/tables/horizon"
	"github.com/ackafter/ackafter/internal/util/plaintext"
	"github.com/ackafter/ackafter/migrations"
)

// Values of the kind column in the retention table.
const (
	processed = horizon.Processed
	discarded = "discarded"
	actions   = "actions"
	receipts  = "receipts"
	timeline  = "timeline"
)

// syncPeriods returns the recorded periods with changes applied, and stores them if record is set. It fails
// if the period of the schema conflicts with a recorded horizon.
func (c *Cleaner) syncPeriods(ctx context.Context, changes horizon.Periods, record bool) (p horizon.Periods, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.StatementTimeout)
	defer cancel()
	err = horizon.Locked(ctx, c.cfg.Pool, c.cfg.Schema, func(tx pgx.Tx) error {
		if err := migrations.CheckFeature(ctx, tx, c.cfg.Schema, migrations.Retention); err != nil {
			return err
		}
		if record { // a dry run works with less
			if err := pgrole.CheckPrivileges(ctx, tx, c.cfg.Schema, pgrole.CleanerGrants); err != nil {
				return err
			}
		}
		previous, err := horizon.ReadPeriods(ctx, tx, c.cfg.Schema)
		if err != nil {
			return err
		}
		p = maps.Clone(previous)
		maps.Copy(p, changes)
		if len(p.InForce()) == 0 {
			return ErrNoPolicy
		}
		if len(c.cfg.Subscribers) == 0 && p[processed] > 0 {
			p[horizon.Confirmed] = cmp.Or(changes[processed], p[horizon.Confirmed], p[processed])
			if err := horizon.CheckKeep(ctx, tx, c.cfg.Schema, p.Default()); err != nil {
				return err
			}
		}
		for _, kind := range slices.Sorted(maps.Keys(changes)) {
			from := previous[kind]
			if !strings.HasPrefix(kind, horizon.SubscriberPrefix) {
				from = cmp.Or(from, previous[processed])
			}
			if err := c.reportChange(ctx, tx, kind, from, changes[kind].Truncate(time.Microsecond), record); err != nil {
				return err
			}
		}
		if !record {
			return nil
		}
		return c.storePeriods(ctx, tx, previous, p)
	})
	return p, err
}

// storePeriods writes the periods that differ from previous.
func (c *Cleaner) storePeriods(ctx context.Context, tx pgx.Tx, previous, p horizon.Periods) error {
	rows := maps.Clone(p)
	rows[processed] = cmp.Or(p[processed], horizon.Unset) // the row also holds the state of the cleaners
	for kind, keep := range rows {
		if keep == previous[kind] {
			continue
		}
		// The condition avoids a new version of the row, and a row lock, for a period that is Unset already.
		_, err := tx.Exec(ctx, c.cfg.inSchema(`insert into {schema}.retention (kind, keep) select $1::text, $2::interval
where not exists (select from {schema}.retention where kind = $1::text and keep = $2::interval)
on conflict (kind) do update set keep = excluded.keep`), kind, keep)
		if err != nil {
			return err
		}
	}
	return nil
}

// reportChange warns about a shorter period. If record is set, it adds a change to the operator history.
func (c *Cleaner) reportChange(ctx context.Context, tx pgx.Tx, kind string, from, to time.Duration, record bool) error {
	if to < min(from, Forever) {
		c.cfg.Logger.WarnContext(ctx, "the retention period is shorter than the recorded one, and replaces it", "kind", kind, "keep", to, "recorded", from)
	}
	if !record || min(from, Forever) == min(to, Forever) {
		return nil
	}
	change := fmt.Sprintf("%s: %s -> %s", kind, formatPeriod(from), formatPeriod(to))
	_, err := tx.Exec(ctx, c.cfg.inSchema(`insert into {schema}.operator_actions (actor, action, subscriber_id, message_id, note)
values (coalesce(nullif($1::text, ''), current_user::text), 'retention', '', '', $2::text)`), plaintext.Short(c.cfg.Actor, 200), change)
	return err
}

func formatPeriod(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d == 0 || d >= Forever:
		return "forever"
	case d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	}
	return d.String()
}
