package main

import (
	"context"
	"fmt"

	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/plaintext"
)

func confirmRewinds(ctx context.Context, c *invocation) error {
	c.actorFlag()
	subscriber := c.flags.String("subscriber", "", "subscriber `name`, as printed by rewinds list")
	var topic string
	c.topicFlag(&topic, "confirm only the partitions of this `topic`")
	yes := c.flags.Bool("yes", false, "confirm that external calls may be repeated")
	if err := c.open(ctx, "subscriber"); err != nil {
		return err
	}
	if !*yes {
		return usagef("a rewind repeats the external calls of the lost messages, and a provider that no longer has their keys performs them again. Add --yes to confirm")
	}
	n, err := operator.ConfirmRewinds(ctx, c.pool, c.schema, *subscriber, topic, plaintext.Short(c.actor, 200))
	if err != nil {
		return err
	}
	if n == 0 {
		return fmt.Errorf("no rewind of the subscriber %q is waiting: see `ackafter rewinds list`", *subscriber)
	}
	return c.print(map[string]int64{"confirmed": n}, func(t *printer) {
		t.linef("Confirmed rewinds: %d. Running workers begin within a few seconds.", n)
	})
}
