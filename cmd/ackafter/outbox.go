package main

import (
	"context"

	"github.com/ackafter/ackafter/internal/operator"
)

func cancelEvent(ctx context.Context, c *invocation) error {
	c.actorFlag()
	note := c.flags.String("note", "", "reason for canceling, recorded in the history")
	if err := c.open(ctx, "note"); err != nil {
		return err
	}
	if err := operator.CancelEvent(ctx, c.pool, c.schema, c.id, "", c.actor, *note); err != nil {
		return err
	}
	return c.print(map[string]string{"canceled": c.id}, func(t *printer) { t.linef("The event %s is canceled, and will not be published.", c.id) })
}
