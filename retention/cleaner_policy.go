package retention

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/plaintext"
	"github.com/ackafter/ackafter/internal/postgres/horizon"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/migrations"
)

// Values of the kind column in the retention table.
const (
	processed = "processed"
	discarded = "discarded"
	actions   = "actions"
	receipts  = "receipts"
	timeline  = "timeline"
)

// policy maps each kind of row to its retention period.
type policy map[string]time.Duration

func (p policy) keep(t table) time.Duration {
	if t.kind == "" {
		return t.keep
	}
	return cmp.Or(p[t.kind], p[processed])
}

// syncPolicy returns the recorded policy with changes applied, and stores it if record is set. It fails if
// the result conflicts with a recorded horizon.
func (c *Cleaner) syncPolicy(ctx context.Context, changes policy, record bool) (policy, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.StatementTimeout)
	defer cancel()
	p := policy{}
	return p, horizon.Locked(ctx, c.cfg.Pool, c.cfg.Schema, func(tx pgx.Tx) error {
		if err := migrations.CheckFeature(ctx, tx, c.cfg.Schema, migrations.Retention); err != nil {
			return err
		}
		clear(p) // Locked retries after a failover
		var kind string
		var keep int64
		rows, _ := tx.Query(ctx, `select kind, `+horizon.Nanoseconds("keep")+` from `+c.schema+`.retention`)
		if _, err := pgx.ForEachRow(rows, []any{&kind, &keep}, func() error { p[kind] = time.Duration(keep); return nil }); err != nil {
			return err
		}
		previous := maps.Clone(p)
		maps.Copy(p, changes)
		if p[processed] == 0 {
			return ErrNoPolicy
		}
		if err := horizon.CheckKeep(ctx, tx, c.cfg.Schema, p[processed]); err != nil {
			return err
		}
		for _, kind := range slices.Sorted(maps.Keys(changes)) {
			from := cmp.Or(previous[kind], previous[processed])
			to := changes[kind].Truncate(time.Microsecond)
			if to < min(from, Forever) {
				c.cfg.Logger.WarnContext(ctx, "the retention period is shorter than the recorded one, and replaces it", "kind", kind, "keep", to, "recorded", from)
			}
			if !record {
				continue
			}
			if err := c.recordPeriod(ctx, tx, kind, from, to); err != nil {
				return err
			}
		}
		return nil
	})
}

// recordPeriod stores a retention period. It also adds a change to the operator history,
// if that table exists and the role may write to it.
func (c *Cleaner) recordPeriod(ctx context.Context, tx pgx.Tx, kind string, from, to time.Duration) error {
	_, err := tx.Exec(ctx, `insert into `+c.schema+`.retention (kind, keep) values ($1::text, $2::interval)
on conflict (kind) do update set keep = excluded.keep`, kind, to)
	if err != nil || min(from, Forever) == min(to, Forever) {
		return err
	}
	change := fmt.Sprintf("%s: %s -> %s", kind, formatPeriod(from), formatPeriod(to))
	catalog, err := pgtx.ReadCatalog(ctx, tx, c.cfg.Schema, pgtx.HistoryGrants.Tables()...)
	if err != nil {
		return err
	}
	if !catalog.Allows(pgtx.HistoryGrants) {
		c.cfg.Logger.WarnContext(ctx, "the retention change is not recorded in the history: the role cannot insert into operator_actions", "change", change)
		return nil
	}
	_, err = tx.Exec(ctx, `insert into `+c.schema+`.operator_actions (actor, action, subscriber_id, message_id, note)
values (coalesce(nullif($1::text, ''), current_user::text), 'retention', '', '', $2::text)`, plaintext.Short(c.cfg.Actor, 200), change)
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

// tryClaimRun reports whether a pass is due. Only one of several concurrent cleaners gets true.
func (c *Cleaner) tryClaimRun(ctx context.Context) (claimed bool, err error) {
	err = c.withConn(ctx, func(ctx context.Context, conn *pgxpool.Conn) error {
		tag, err := conn.Exec(ctx, touchSQL(c.schema)+` and (cleaned_at is null or cleaned_at <= now() - $1::interval)`, c.cfg.Interval)
		claimed = tag.RowsAffected() == 1
		return err
	})
	return claimed, err
}

// touchSQL records that a cleaner is active. Its row lock serializes deletes, so that cleaners cannot
// deadlock.
func touchSQL(schema string) string {
	return `update ` + schema + `.retention set cleaned_at = now() where kind = '` + processed + `'`
}
