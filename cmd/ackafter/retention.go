package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"regexp"
	"time"

	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/tables/horizon"
	"github.com/ackafter/ackafter/migrations"
	"github.com/ackafter/ackafter/retention"
)

// cleanResult is the output of `retention run` for one table.
type cleanResult struct {
	Table        string    `json:"table"`
	Rows         int64     `json:"rows"`
	SkippedPages int64     `json:"skipped_pages"`
	Cutoff       time.Time `json:"cutoff,omitzero"`
	LagSeconds   float64   `json:"lag_seconds,omitzero"`
	kept         string
}

func runRetention(ctx context.Context, c *invocation) error {
	var cfg retention.Config
	var keepText string
	c.actorFlag()
	c.flags.Func("keep", "retention period of deduplication records, a `duration` such as 30d or 6mo; applies to all cleaners (default: the recorded period)",
		func(s string) (err error) {
			keepText = s
			cfg.Keep, err = operator.ParseDuration(s)
			return err
		})
	c.flags.Float64Var(&cfg.DutyCycle, "duty-cycle", 0.1, "`fraction` of time spent executing statements; 1 disables pauses")
	yes := c.flags.Bool("yes", false, "delete the rows instead of only counting them")
	if err := c.open(ctx); err != nil {
		return err
	}
	if err := checkKeepUnit(ctx, c, keepText, cfg.Keep); err != nil {
		return err
	}
	cfg.Pool = c.pool
	cfg.Schema = c.schema
	cfg.Actor = c.actor
	cfg.Logger = slog.New(slog.NewTextHandler(c.stderr, nil))
	cleaner, err := retention.New(cfg)
	if err != nil {
		return usageError{err}
	}
	pass := cleaner.DryRun
	title := "WOULD DELETE"
	if *yes {
		pass = cleaner.Clean
		title = "DELETED"
	}
	results, err := pass(ctx)
	switch {
	case errors.Is(err, retention.ErrNoPolicy):
		return usagef("no retention period is recorded: set --keep above the longest possible redelivery delay")
	case err != nil && len(results) == 0:
		return err
	case err == nil && !*yes:
		err = usagef("nothing was changed: add --yes. A message that is redelivered after its record is deleted can take effect twice")
	}
	tables := make([]cleanResult, len(results))
	for i, r := range results {
		tables[i] = cleanResult{r.Table, r.Rows, r.SkippedPages, cutoff(r), r.Lag.Seconds(), formatKeep(r)}
	}
	return errors.Join(err, c.print(map[string]any{"tables": tables, "dry_run": !*yes}, func(t *printer) {
		table(t, tables, "All rows are kept forever.", []any{"TABLE", "RETENTION", title, "SKIPPED PAGES", "CUT-OFF", "LAG"}, func(r cleanResult) []any {
			return []any{r.Table, r.kept, r.Rows, r.SkippedPages, cmp.Or(operator.Time(r.Cutoff), "-"), status.Span(time.Duration(r.LagSeconds) * time.Second)}
		})
	}))
}

var bareMinutes = regexp.MustCompile(`^\PL*m\PL*$`)

// checkKeepUnit rejects a period such as "6m" where months are the likely meaning: if it would
// replace a period of a day or more, or if it is the first period and at most 24 or, like 36, whole
// years but not whole hours. Elsewhere "m" means minutes, so that existing jobs keep working.
func checkKeepUnit(ctx context.Context, c *invocation, text string, keep time.Duration) error {
	if keep == 0 || !bareMinutes.MatchString(text) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if err := migrations.CheckFeature(ctx, c.pool, c.schema, migrations.Retention); err != nil {
		return err
	}
	likelyMonths := keep <= 24*time.Minute || (keep%(12*time.Minute) == 0 && keep%time.Hour != 0)
	var ambiguous bool
	err := c.pool.QueryRow(ctx, `select coalesce(bool_or(keep >= '1 day'), $1) from `+pgtext.Table(c.schema, "retention")+
		` where kind = 'processed' and keep <> $2::interval`, likelyMonths, horizon.Unset).Scan(&ambiguous)
	if ambiguous {
		return usagef("--keep %q %w", text, operator.ErrAmbiguous)
	}
	return err
}

// cutoff returns the time before which the table's rows have expired, or zero if there is no such time.
func cutoff(r retention.Result) time.Time {
	if r.Keep == 0 || r.Keep >= retention.Forever {
		return time.Time{}
	}
	return time.Now().Add(-r.Keep).UTC().Truncate(time.Second)
}

func formatKeep(r retention.Result) string {
	switch min(r.Keep, retention.Forever) {
	case 0:
		return "per row"
	case retention.Forever:
		return "forever"
	}
	return status.Span(r.Keep)
}
