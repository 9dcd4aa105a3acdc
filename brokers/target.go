package brokers

import (
	"errors"

	"github.com/ackafter/ackafter/consumer"
)

// Targeter is a [Publisher] whose receivers can be slow or unavailable independently. A dispatcher
// calls Publish concurrently for the targets of a batch, and does not wait for a slow call.
//
// For any other Publisher, a batch is one call, and the target of a message is its topic.
type Targeter interface {
	// Target returns where m will be sent. It is called for every message, so it must be fast, must
	// not block, and must be safe for concurrent use. The result may change over time, such as when
	// metadata is loaded. The order of a topic and key does not depend on it.
	Target(m *consumer.Message) Target
}

// Target is a queue, a partition or a webhook receiver. If only Name is set, its messages in a
// batch are passed to one call of Publish, without those of other targets.
type Target struct {
	// Name identifies the target. It appears in logs and health reports, so it must not hold secrets.
	// If all messages of a topic have one target, use the topic as its name: a dispatcher then skips
	// the target's backlog without reading it. Avoid that name for only some messages of a topic.
	Name string
	// Concurrency, if positive, gives each topic and key its own call of Publish, and limits a
	// dispatcher's concurrent calls for this target.
	Concurrency int
	// Shared lets healthy targets share a call of Publish, for publishers whose calls are expensive.
	// That call delays all of its targets, so it should soon return [ErrBackPressure] for one that
	// does not respond. Shared is ignored if Concurrency is positive.
	Shared bool
}

// A result of Publish that wraps one of these errors pauses the message's [Target] and no other. The
// dispatcher then sends one message at a time as a probe, at most two seconds apart, until one is
// accepted. [consumer.RetryAfter] extends the pause, up to one minute.
var (
	// ErrBackPressure means that the target cannot take messages now, such as a full queue or an
	// offline partition. It costs no attempt. It takes precedence over [consumer.ErrOutage].
	ErrBackPressure = errors.New("back pressure")

	// ErrTargetDown is a failed attempt at a target that may never recover, such as a customer's
	// server. After a minute of this result, messages that are due during a pause fail without a call.
	ErrTargetDown = errors.New("the target is unavailable")
)
