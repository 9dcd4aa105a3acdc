package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/operator/status"
)

// directory adds the CLI's hints to an operator.Directory.
type directory struct{ operator.Directory }

func (c *invocation) readDirectory(ctx context.Context) (directory, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s, err := status.ReadNames(ctx, c.pool, c.schema)
	return directory{operator.Directory{Status: s}}, err
}

// labels returns the subscribers and destinations as status prints them.
func (d directory) labels() (names []string) {
	for _, sub := range d.Status.All() {
		names = append(names, status.Label(sub.Name))
	}
	return names
}

// hint returns a parenthesis about a name that LookUp does not know, with a leading space, or "".
func (d directory) hint(name string) string {
	if readers := d.WebhookReaders(name); len(readers) > 1 {
		return fmt.Sprintf(" (several subscribers have read this webhook source: choose one of %q)", readers)
	}
	names := d.labels()
	for _, w := range d.Status.Webhooks {
		if w.Source == strings.TrimPrefix(name, "webhooks/") {
			return " (no worker of this webhook source has sent a heartbeat: use the name of its consumer)"
		}
		names = append(names, "webhooks/"+w.Source)
	}
	return didYouMean(nearest(name, names))
}

// unknown returns the warning for a name that LookUp does not know.
func (d directory) unknown(name string) string {
	const maxListed = 30
	known := d.labels()
	return fmt.Sprintf("Unknown subscriber %.100q%s. The known subscribers include %q.", name, d.hint(name), known[:min(len(known), maxListed)])
}

// resolveSubscriber returns the subscriber whose messages the value of --subscriber selects. It prints a
// warning and returns name itself if that is unknown, so that a typing error does not look like the
// absence of failures.
func (c *invocation) resolveSubscriber(ctx context.Context, name string) string {
	r := operator.ResolveSubscriber(ctx, c.pool, c.schema, name, statusTimeout)
	c.warn(r.Note)
	if r.UnknownIn != nil {
		c.warn(directory{*r.UnknownIn}.unknown(name))
	}
	return r.Subscriber
}

// warnIfUnknown prints a warning if the status has no such name.
func (c *invocation) warnIfUnknown(ctx context.Context, name string) {
	if d, err := c.readDirectory(ctx); err == nil && d.LookUp(name) == "" {
		c.warn(d.unknown(name))
	}
}

// noteNameAsID helps an operator who has passed a name from the status where an ID is expected.
func (c *invocation) noteNameAsID(ctx context.Context) {
	if len(c.operands) != 1 {
		return
	}
	s, err := status.ReadWorkers(ctx, c.pool, c.schema) // enough for a hint
	if err != nil {
		return
	}
	if d := (operator.Directory{Status: s}); d.LookUp(c.id) != "" || operator.LabeledDestination(c.id) != "" {
		c.notef("%q is not an ID, but a name. To select its failed messages, use `ackafter failures` with --subscriber.", c.id)
	}
}
