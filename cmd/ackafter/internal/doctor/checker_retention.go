package doctor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ackafter/ackafter/internal/postgres/horizon"
	"github.com/ackafter/ackafter/internal/postgres/layout"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/status"
	"github.com/ackafter/ackafter/migrations"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/retention"
)

// The checks in this file compare three periods: how long the broker retains a message, how long its
// deduplication record is kept (Keep), and the age at which workers set it aside (Horizon). A message
// can take effect twice unless the broker's period or Horizon is shorter than Keep.

// loadHorizon defaults Horizon to the longest one that workers have recorded, provided that every
// subscriber with deduplication records has recorded one. A subscriber without one may accept messages
// of any age, so the later checks must not rely on the Horizon of the others.
func (c *checker) loadHorizon(ctx context.Context) error {
	horizons := c.table("horizons")
	catalog, err := pgtx.ReadCatalog(ctx, c.unprepared, c.Schema, "horizons", "processed_messages")
	if err != nil {
		return err
	}
	if catalog.HasTable("horizons") && !catalog.Allows(pgtx.HorizonGrants) {
		c.addf(Note, "this role cannot record its Horizon for cleaners to respect: grant select, insert, delete on %s", horizons)
	}
	canRead := catalog.Can("select", "horizons") && catalog.Can("select", "processed_messages")
	if !canRead || c.Horizon > 0 {
		return nil
	}
	subscribers, err := layout.Subscribers(ctx, c.unprepared, c.Schema)
	if err != nil {
		return err
	}
	// The query returns the longest recorded Horizon, and up to 20 subscribers without one, which is
	// enough for the note. It skips the outbox's names, outbox.Subscriber with an optional "/destination",
	// because they do not belong to workers.
	longestSQL := horizon.Nanoseconds("coalesce(max(horizon), '0')")
	query := fmt.Sprintf(`select %[2]s, array(select id from unnest($2::text[]) id
	where split_part(id, '/', 1) <> $1::text and id not in (select subscriber_id from %[1]s) limit 20)
from %[1]s`, horizons, longestSQL)
	var longest int64
	var missing []string
	err = c.row(ctx, query, outbox.Subscriber, subscribers).Scan(&longest, &missing)
	if len(missing) == 0 {
		c.Horizon = time.Duration(longest)
	} else if longest > 0 {
		c.addf(Note, "no Horizon is recorded for the subscribers %q", missing)
	}
	return err
}

// retention checks that a cleaner is running. It also sets the default Keep for the broker checks.
func (c *checker) retention(ctx context.Context) error {
	// Here Keep is still the value of --keep. The check of the workers does not cover that value,
	// because it compares Horizon only with the period that is recorded in the database.
	if c.Keep > 0 && c.Horizon >= c.Keep {
		c.addf(Problem, "Horizon is %s, but --keep is only %s, so a message whose record is deleted could take effect twice: "+
			"set Horizon below the retention period", status.Span(c.Horizon), status.Span(c.Keep))
	}
	var periods horizon.Periods
	err := migrations.CheckFeature(ctx, c.unprepared, c.Schema, migrations.Retention)
	if err == nil {
		periods, err = horizon.ReadPeriods(ctx, c.unprepared, c.Schema)
	}
	if err != nil && !errors.Is(err, migrations.ErrOutdated) {
		return err
	}
	inForce := periods.InForce()
	if len(inForce) == 0 || inForce[0] >= retention.Forever {
		c.addf(Note, "no retention period is set, so processed_messages grows without limit")
		return nil
	}
	if c.Keep == 0 {
		c.Keep = inForce[0]
		c.longestKeep = inForce[len(inForce)-1]
	}
	c.addf(OK, "deduplication records are kept for %s", status.Span(inForce[0]))
	return nil
}

// unlimited is the retention of a broker that never expires messages.
const unlimited time.Duration = -1

// milliseconds converts a period in milliseconds, such as a broker setting. Negative and very large
// values mean unlimited.
func milliseconds(n float64) time.Duration {
	const century = 100 * 365 * 24 * time.Hour
	if n < 0 || n > float64(century.Milliseconds()) {
		return unlimited
	}
	return time.Duration(n) * time.Millisecond
}

// compareRetention checks whether the broker keeps messages longer than their deduplication records.
func (c *checker) compareRetention(broker time.Duration) {
	retained := "unlimited"
	keep := status.Span(c.Keep)
	if broker != unlimited {
		retained = status.Span(broker)
	}
	switch {
	case c.Keep == 0:
		c.addf(Note, "broker retention is %s: if your own job deletes deduplication records, compare with --keep", retained)
	case broker != unlimited && broker < c.Keep:
		c.addf(OK, "broker retention is %s, and deduplication records are kept for %s", retained, keep)
	case c.Horizon > 0 && c.Horizon < c.Keep:
		c.addf(OK, "broker retention is %s, but workers set aside messages older than their Horizon", retained)
	case broker != unlimited && broker < c.longestKeep, c.Horizon > 0 && c.Horizon < c.longestKeep:
		c.addf(Note, "broker retention is %s, and subscribers keep their deduplication records for %s to %s: "+
			"compare with the period of this one by passing --keep", retained, keep, status.Span(c.longestKeep))
	default:
		c.addf(Problem, "broker retention is %s, and deduplication records are kept for only %s, so a replay takes effect twice: "+
			"keep the records longer, or give the workers a Horizon below that", retained, keep)
	}
}
