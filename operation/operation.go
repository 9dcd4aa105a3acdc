// Package operation connects a request, webhook or message with everything that it causes.
//
// An operation's ID is in the context of every handler. Package outbox copies it to the [Header] of
// each event, and the event's handlers continue the operation, in any service. A service adds the
// header if the message it is handling had one, if its Config.Timeline is set, or if it is
// instrumented with the module otel.
//
// `ackafter trace` and the web UI show an operation's timeline; see docs/operating.md.
// All functions are safe for concurrent use.
//
// # The timeline
//
// The timeline stores up to 512 bytes of each ID, key, type and error, and no body. A dead letter's entry is
// written after it is published, so a crash can lose it. Events that Debezium publishes have no entry.
//
// Immediate retries and rolled-back requests leave no entry. A search covers one schema, and returns the 20 most recent
// operations. An operation of more than 200 entries, such as a nightly run, shows only the entries that match. Work with
// another key, such as a customer's order, needs its own search. To see all, search for the operation's ID, or for the
// request or message that began it. The output of --json always has all entries, in pages.
//
// The timeline's index keeps about 80 bytes of each expired entry, so have the owner of the tables run this every few
// months:
//
//	reindex index concurrently ackafter.timeline_terms
package operation

import (
	"context"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/restore/replay"
	"github.com/ackafter/ackafter/internal/tracing/origin"
)

// Header is the message header that carries an operation ID. A message whose header is missing or is
// not a UUID starts a new operation. Packages idempotency and webhook ignore it in HTTP requests.
const Header = origin.Header

// ID returns the UUID of the operation that the calling handler is part of. It is the same in every
// attempt. It is empty outside a handler, and in a consumer.BatchHandler with several messages.
//
// For a request, it is derived from the tenant, the name of the operation and the idempotency key, so it is
// also the same if the request is repeated after a restore, or after its key has expired.
//
// All messages of an operation can share it, so a message handler must not use it as the ID of an event.
func ID(ctx context.Context) string { return origin.FromContext(ctx).Operation }

// WithMessage returns the context for the events and steps of m in a consumer.BatchHandler.
// The context of any other handler already belongs to its message.
func WithMessage(ctx context.Context, m *consumer.Message) context.Context {
	if replayed, ok := ctx.Value(replay.KeyOf[*consumer.Message]{Message: m}).(replay.Message); ok {
		ctx = replay.With(ctx, replayed)
	}
	header, _ := m.Headers.Lookup(Header)
	return origin.NewContext(ctx, origin.OfMessage(origin.FromContext(ctx).Name, m.Topic, m.ID, header))
}

// WithHeaders returns a context that adds headers, such as trace context, to outbox events. Each
// write calls inject with its own context. An event's own headers take precedence, and inject
// replaces any function that ctx already has.
func WithHeaders(ctx context.Context, inject func(ctx context.Context, set func(name, value string))) context.Context {
	return origin.WithInjector(ctx, inject)
}
