package operator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
	"github.com/ackafter/ackafter/internal/util/plaintext"
)

// Directory translates the names that the status prints into the subscriber names that the tables store.
type Directory struct{ Status *status.Status }

// LookUp returns the subscriber that name stands for, or "". A subscriber that has exactly this name
// takes precedence over a destination or a webhook source.
func (d Directory) LookUp(name string) string {
	if d.Status.Find(name) != nil {
		return name
	}
	if destination := LabeledDestination(name); d.Status.Find(destination) != nil {
		return destination
	}
	return d.onlyReader(webhookSubscription(name))
}

// LabeledDestination is the inverse of [status.Label] for a destination. It returns "" for another name.
func LabeledDestination(name string) string {
	if name == status.Label(failedrow.SubscriberOf("")) {
		return failedrow.SubscriberOf("")
	}
	if destination, ok := strings.CutPrefix(name, "outbox/"); ok {
		return failedrow.SubscriberOf(destination)
	}
	return ""
}

// webhookSubscription returns the beginning of the subscription that the workers of a webhook source report.
// Status prints a source with and without the prefix.
func webhookSubscription(name string) string {
	return fmt.Sprintf("webhook %q in ", strings.TrimPrefix(name, "webhooks/"))
}

// localConsumer returns the subscriber that handles the events of a destination without a broker, or "".
func (d Directory) localConsumer(subscriber string) string {
	destination, ok := status.Destination(subscriber)
	if !ok {
		return ""
	}
	return d.onlyReader(fmt.Sprintf("local destination %q", destination))
}

// onlyReader returns the result of readers if that is a single subscriber, and otherwise "".
func (d Directory) onlyReader(subscription string) string {
	if names := d.readers(subscription); len(names) == 1 {
		return names[0]
	}
	return ""
}

// readers returns the subscribers with a worker, running or not, whose subscription has this prefix.
func (d Directory) readers(prefix string) (names []string) {
	reads := func(w status.Worker) bool {
		return slices.ContainsFunc(w.Subscriptions, func(s string) bool { return strings.HasPrefix(s, prefix) })
	}
	for _, sub := range d.Status.Subscribers {
		if slices.ContainsFunc(sub.Workers, reads) {
			names = append(names, sub.Name)
		}
	}
	return names
}

// WebhookReaders returns the subscribers that have read the webhook source with this name.
func (d Directory) WebhookReaders(name string) []string { return d.readers(webhookSubscription(name)) }

// TranslationNote says that an action applies to another subscriber than the one named. It returns "" if name is
// only the label of subscriber.
func TranslationNote(name, subscriber string) string {
	if _, isDestination := status.Destination(subscriber); isDestination {
		return ""
	}
	return fmt.Sprintf("%s is read by the subscriber %s, so this command applies to that subscriber.", name, subscriber)
}

// Resolution is the result of [ResolveSubscriber].
type Resolution struct {
	Subscriber string // the name itself if that is unknown
	Note       string // for the operator, or empty
	// UnknownIn is the directory that lacks the name, or nil.
	UnknownIn *Directory
}

// ResolveSubscriber returns the subscriber whose messages a name selects. timeout limits the reading of the status.
func ResolveSubscriber(ctx context.Context, pool *pgxpool.Pool, schema, name string, timeout time.Duration) Resolution {
	warning := SubscriberWarning(ctx, pool, schema, name)
	destination := LabeledDestination(name)
	isLabel := destination != "" || strings.HasPrefix(name, "webhooks/")
	if (warning == "" && !isLabel) || hasMessages(ctx, pool, schema, name) {
		return Resolution{Subscriber: name}
	}
	if unescaped := plaintext.Unescape(name); unescaped != name && hasMessages(ctx, pool, schema, unescaped) {
		return Resolution{Subscriber: unescaped}
	}
	hasEvents := destination != "" && hasMessages(ctx, pool, schema, destination) // status omits one that has only discarded events
	read := status.ReadNames
	if hasEvents && warning != "" { // only a worker or a pause can still have this very name
		read = status.ReadWorkers
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	s, err := read(ctx, pool, schema)
	if err != nil { // the caller may need fewer tables than the status
		return Resolution{Subscriber: name, Note: warning}
	}
	return Directory{s}.resolve(name, hasEvents)
}

// resolve completes [ResolveSubscriber]. hasEvents means that name is the label of a destination with failed events.
func (d Directory) resolve(name string, hasEvents bool) Resolution {
	destination := LabeledDestination(name)
	subscriber := d.LookUp(name)
	consumer := d.localConsumer(destination)
	switch {
	case subscriber == name:
		return Resolution{Subscriber: name}
	case hasEvents && consumer != "":
		note := fmt.Sprintf("Messages that the consumer of %s has set aside need --subscriber %s.", name, plaintext.ShellWord(consumer))
		return Resolution{Subscriber: destination, Note: note}
	case hasEvents:
		return Resolution{Subscriber: destination}
	case consumer == "" && subscriber == "":
		return Resolution{Subscriber: name, UnknownIn: &d}
	}
	subscriber = cmp.Or(consumer, subscriber)
	return Resolution{Subscriber: subscriber, Note: TranslationNote(name, subscriber)}
}

// hasMessages reports whether a message of subscriber is set aside or discarded. A table that the role
// cannot read counts as empty.
func hasMessages(ctx context.Context, pool *pgxpool.Pool, schema, subscriber string) bool {
	store, err := failures.New(pool, failures.Config{Schema: schema})
	if err != nil {
		return false
	}
	f := failures.Filter{Subscriber: subscriber}
	first := failures.ListOptions{Limit: 1}
	if page, _ := store.List(ctx, f, first); len(page.Messages) > 0 {
		return true
	}
	page, _ := store.ListDiscarded(ctx, f, first)
	return len(page.Messages) > 0
}

// ResolveID returns the ID that is displayed as shown. That is shown itself, unless it has escape sequences, no message has
// it, and a message has the unescaped ID.
func ResolveID(ctx context.Context, store *failures.Store, shown string) string {
	unescaped := plaintext.Unescape(shown)
	if unescaped == shown {
		return shown
	}
	if found, err := store.Find(ctx, shown); err != nil || len(found) > 0 {
		return shown
	}
	if found, _ := store.Find(ctx, unescaped); len(found) > 0 {
		return unescaped
	}
	return shown
}
