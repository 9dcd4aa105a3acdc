package operation

import (
	"context"

	"github.com/ackafter/ackafter/consumer"
)

// Observer traces and measures activities. A nil Observer observes nothing. The module otel
// provides one for OpenTelemetry.
type Observer interface {
	// Begin is called when an activity begins. It returns the activity's context, which must derive
	// from ctx, and optionally a function that is called once with the result.
	//
	// Both are called concurrently and must not block. A panic in either is logged and does not
	// affect the activity.
	Begin(ctx context.Context, a Activity) (context.Context, func(Result))
}

// Kind is the type of an [Activity]. Later releases may add kinds.
type Kind string

// The kinds of activities, each with the meaning of Activity.Name and of Result.Outcome.
const (
	KindRequest   Kind = "request"   // idempotency.Call.Operation; the HTTP status, or "replayed"
	KindPublish   Kind = "publish"   // outbox.Config.Destination; no outcome
	KindStep      Kind = "step"      // the scope's name; "done", "replayed" or "refused"
	KindUndo      Kind = "undo"      // the scope's name; no outcome
	KindWebhook   Kind = "webhook"   // webhook.Config.Name; the HTTP status
	KindRetention Kind = "retention" // the table; no outcome
)

// Activity is work that an [Observer] can trace. For message handlers, see consumer.Observer.
type Activity struct {
	Kind Kind
	Name string
	// Step is the step's name, for KindStep and KindUndo.
	Step string
	// System names the publisher's messaging system, for KindPublish. It is empty unless the publisher
	// implements consumer.SystemNamer.
	System string
	// Events is the batch, for KindPublish. It must not be modified or retained.
	Events []*consumer.Message
}

// Result is how an [Activity] ended. The zero value is a success.
type Result struct {
	// Outcome is one of a few values that depend on the [Kind], or empty.
	Outcome string
	Err     error
	// EventErrors has one entry for each of Activity.Events, or is nil if Err applies to all.
	EventErrors []error
	// Rows is the number of rows deleted, for KindRetention.
	Rows int64
}
