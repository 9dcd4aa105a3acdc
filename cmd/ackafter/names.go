package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
	service "github.com/ackafter/ackafter/internal/status"
)

// directory translates the names that `ackafter status` prints into the subscriber names that the tables store.
type directory struct{ status *service.Status }

func (c *invocation) readDirectory(ctx context.Context) (directory, error) {
	return c.readDirectoryWith(ctx, service.ReadNames)
}

// statusReader reads a part of the status.
type statusReader = func(ctx context.Context, pool *pgxpool.Pool, schema string) (*service.Status, error)

func (c *invocation) readDirectoryWith(ctx context.Context, read statusReader) (directory, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s, err := read(ctx, c.pool, c.schema)
	return directory{s}, err
}

// lookUp returns the subscriber that name stands for, or "". A subscriber that has exactly this name
// takes precedence over a destination or a webhook source.
func (d directory) lookUp(name string) string {
	if d.status.Find(name) != nil {
		return name
	}
	if destination := labeledDestination(name); d.status.Find(destination) != nil {
		return destination
	}
	return d.onlyReader(webhookSubscription(name))
}

// labeledDestination is the inverse of [service.Label] for a destination. It returns "" for another name.
func labeledDestination(name string) string {
	if name == service.Label(service.SubscriberOf("")) {
		return service.SubscriberOf("")
	}
	if destination, ok := strings.CutPrefix(name, "outbox/"); ok {
		return service.SubscriberOf(destination)
	}
	return ""
}

// webhookSubscription returns the beginning of the subscription that the workers of a webhook source report.
// Status prints a source with and without the prefix.
func webhookSubscription(name string) string {
	return fmt.Sprintf("webhook %q in ", strings.TrimPrefix(name, "webhooks/"))
}

// localConsumer returns the subscriber that handles the events of a destination without a broker, or "".
func (d directory) localConsumer(subscriber string) string {
	destination, ok := service.Destination(subscriber)
	if !ok {
		return ""
	}
	return d.onlyReader(fmt.Sprintf("local destination %q", destination))
}

// onlyReader returns the result of readers if that is a single subscriber, and otherwise "".
func (d directory) onlyReader(subscription string) string {
	if names := d.readers(subscription); len(names) == 1 {
		return names[0]
	}
	return ""
}

// readers returns the subscribers with a worker, running or not, whose subscription has this prefix.
func (d directory) readers(prefix string) (names []string) {
	reads := func(w service.Worker) bool {
		return slices.ContainsFunc(w.Subscriptions, func(s string) bool { return strings.HasPrefix(s, prefix) })
	}
	for _, sub := range d.status.Subscribers {
		if slices.ContainsFunc(sub.Workers, reads) {
			names = append(names, sub.Name)
		}
	}
	return names
}

// labels returns the subscribers and destinations as status prints them.
func (d directory) labels() (names []string) {
	for _, sub := range d.status.All() {
		names = append(names, service.Label(sub.Name))
	}
	return names
}

// hint returns a parenthesis about a name that lookUp does not know, with a leading space, or "".
func (d directory) hint(name string) string {
	if readers := d.readers(webhookSubscription(name)); len(readers) > 1 {
		return fmt.Sprintf(" (several subscribers have read this webhook source: choose one of %q)", readers)
	}
	names := d.labels()
	for _, w := range d.status.Webhooks {
		if w.Source == strings.TrimPrefix(name, "webhooks/") {
			return " (no worker of this webhook source has sent a heartbeat: use the name of its consumer)"
		}
		names = append(names, "webhooks/"+w.Source)
	}
	return didYouMean(nearest(name, names))
}

// unknown returns the warning for a name that lookUp does not know.
func (d directory) unknown(name string) string {
	const maxListed = 30
	known := d.labels()
	return fmt.Sprintf("Unknown subscriber %.100q%s. The known subscribers include %q.", name, d.hint(name), known[:min(len(known), maxListed)])
}

// resolveSubscriber returns the subscriber whose messages the value of --subscriber selects. It prints a
// warning and returns name itself if that is unknown, so that a typing error does not look like the
// absence of failures.
func (c *invocation) resolveSubscriber(ctx context.Context, name string) string {
	warning := operator.SubscriberWarning(ctx, c.pool, c.schema, name)
	destination := labeledDestination(name)
	isLabel := destination != "" || strings.HasPrefix(name, "webhooks/")
	if (warning == "" && !isLabel) || c.hasMessages(ctx, name) {
		return name
	}
	hasEvents := destination != "" && c.hasMessages(ctx, destination) // status omits one that has only discarded events
	read := service.ReadNames
	if hasEvents && warning != "" { // only a worker or a pause can still have this very name
		read = service.ReadWorkers
	}
	d, err := c.readDirectoryWith(ctx, read)
	if err != nil { // the command may need fewer tables than the status
		c.warn(warning)
		return name
	}
	subscriber := d.lookUp(name)
	consumer := d.localConsumer(destination)
	switch {
	case subscriber == name:
		return name
	case hasEvents:
		if consumer != "" {
			c.notef("Messages that the consumer of %s has set aside need --subscriber %s.", name, consumer)
		}
		return destination
	case consumer == "" && subscriber == "":
		c.warn(d.unknown(name))
		return name
	}
	subscriber = cmp.Or(consumer, subscriber)
	c.noteTranslation(name, subscriber)
	return subscriber
}

// warnIfUnknown prints a warning if the status has no such name.
func (c *invocation) warnIfUnknown(ctx context.Context, name string) {
	if d, err := c.readDirectory(ctx); err == nil && d.lookUp(name) == "" {
		c.warn(d.unknown(name))
	}
}

// noteTranslation tells the operator that a command applies to another subscriber than the one named.
func (c *invocation) noteTranslation(name, subscriber string) {
	if _, isDestination := service.Destination(subscriber); !isDestination {
		c.notef("%s is read by the subscriber %s, so this command applies to that subscriber.", name, subscriber)
	}
}

// hasMessages reports whether a message of subscriber is set aside or discarded. A table that the role
// cannot read counts as empty.
func (c *invocation) hasMessages(ctx context.Context, subscriber string) bool {
	f := failures.Filter{Subscriber: subscriber}
	first := failures.ListOptions{Limit: 1}
	if page, _ := c.store.List(ctx, f, first); len(page.Messages) > 0 {
		return true
	}
	page, _ := c.store.ListDiscarded(ctx, f, first)
	return len(page.Messages) > 0
}

// noteNameAsID helps an operator who has passed a name from the status where an ID is expected.
func (c *invocation) noteNameAsID(ctx context.Context) {
	if len(c.operands) != 1 {
		return
	}
	s, err := service.ReadWorkers(ctx, c.pool, c.schema) // enough for a hint
	if err != nil {
		return
	}
	if d := (directory{s}); d.lookUp(c.id) != "" || labeledDestination(c.id) != "" {
		c.notef("%q is not an ID, but a name. To select its failed messages, use `ackafter failures` with --subscriber.", c.id)
	}
}
