package main

import (
	"context"
	"fmt"
	"time"

	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

func prepareStaging(ctx context.Context, c *invocation) error {
	const risk = "this deletes all waiting events, timers, webhooks and failed messages for good, so it must never run on production"
	c.actorFlag()
	yes := c.flags.Bool("yes", false, "accept that "+risk)
	if err := c.open(ctx); err != nil {
		return err
	}
	if !*yes {
		server := c.pool.Config().ConnConfig
		return usagef("%s. The database is %q on %s. Add --yes to confirm", risk, server.Database, server.Host)
	}
	if err := checkNoWorkers(ctx, c); err != nil {
		return err
	}
	if err := operator.PrepareStaging(ctx, c.pool, c.schema, c.actor); err != nil {
		return err
	}
	return c.print(map[string]bool{"prepared": true}, func(t *printer) {
		t.row("The copy has no waiting work now. Start its workers with brokers and provider accounts of their own.")
	})
}

// checkNoWorkers returns an error if a worker uses the database, as on production. A recent copy also has current
// heartbeats, so it waits until each has either expired or been renewed, which takes less than a minute.
func checkNoWorkers(ctx context.Context, c *invocation) error {
	var began time.Time
	for {
		s, err := status.ReadWorkers(ctx, c.pool, c.schema)
		if err != nil {
			return err
		}
		if began.IsZero() {
			began = s.At
		}
		running := 0
		for _, sub := range s.All() {
			running += sub.Running
			for _, w := range sub.Workers[:sub.Running] {
				if w.SeenAt.After(began) {
					return fmt.Errorf("nothing was changed, because a worker of %s on %s uses this database: check that it is the copy, and stop its workers",
						status.Label(sub.Name), w.Process())
				}
			}
		}
		if running == 0 {
			return nil
		}
		c.warn("Waiting to see whether the recent heartbeats come from running workers.")
		if !syncutil.Sleep(ctx, 250*time.Millisecond) {
			return ctx.Err()
		}
	}
}
