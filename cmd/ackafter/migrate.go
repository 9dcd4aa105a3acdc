package main

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/tables/searchpath"
	"github.com/ackafter/ackafter/migrations"
)

func migrate(ctx context.Context, c *invocation) error {
	var timeout time.Duration
	c.durationFlag(&timeout, "timeout", "limit for the migrations and their index builds, a `duration` (default 5m)")
	if err := c.open(ctx); err != nil {
		return err
	}
	if err := migrations.Apply(ctx, c.pool, migrations.Config{Schema: c.schema, Timeout: timeout, Strict: true}); err != nil {
		return err
	}
	c.warn(searchpath.Warning(ctx, c.pool, c.schema))
	features := migrations.Features()
	for _, f := range features { // Apply skips features that the role may not create
		if err := migrations.CheckFeature(ctx, c.pool, c.schema, f); err != nil {
			return err
		}
	}
	if err := storePatterns(ctx, c); err != nil {
		return fmt.Errorf("the tables are up to date, but older failed messages could not be grouped: %w", err)
	}
	return c.print(map[string]any{"schema": c.schema, "version": migrations.Version, "features": features}, func(t *printer) {
		t.linef("Schema %s is up to date: version %d with %s.", c.schema, migrations.Version, features)
	})
}

// storePatterns backfills patterns and signatures by firing their trigger on older rows. It works in batches, whereas
// a migration would lock the table for the whole time.
func storePatterns(ctx context.Context, c *invocation) error {
	batch := pgtext.InSchema(c.schema, `with batch as (update {schema}."failed_messages" set error = error
	where ctid = any (array(select ctid from {schema}."failed_messages" where error_signature is null limit 500 for update skip locked))
	returning error_signature)
select count(error_signature) from batch`)
	for {
		var stored int
		if err := c.pool.QueryRow(ctx, batch, pgx.QueryExecModeExec).Scan(&stored); err != nil || stored == 0 {
			return err
		}
	}
}
