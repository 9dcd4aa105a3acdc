package failedrow

import (
	"strings"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// State is one of the states in the package comment.
type State string

// These are all states.
const (
	StateRetrying         State = "retrying"
	StatePostponed        State = "postponed"
	StateAwaitsDependency State = "awaits dependency"
	StateBehind           State = "behind"
	StateRequiresAction   State = "requires action"
)

// Row has the columns that decide the state.
type Row struct {
	Reason    consumer.Reason
	Error     string
	Scheduled bool // next_attempt_at is not null
}

// State returns the state of r.
func (r Row) State() State {
	switch {
	case r.Reason == consumer.ReasonBehind:
		return StateBehind
	case !r.Scheduled:
		return StateRequiresAction
	case r.Reason != consumer.ReasonWaiting:
		return StateRetrying
	case r.stored().Wait().IsDependency():
		return StateAwaitsDependency
	}
	return StatePostponed
}

// Cause returns the error of r without the marker of its wait.
func (r Row) Cause() string {
	if r.Reason != consumer.ReasonWaiting {
		return r.Error
	}
	return r.stored().Cause()
}

func (r Row) stored() inboxlink.Stored {
	return inboxlink.Stored{Reason: string(r.Reason), Error: r.Error}
}

// Reasons returns every value of the column reason.
func Reasons() []consumer.Reason {
	return []consumer.Reason{
		consumer.ReasonFailed,
		consumer.ReasonPermanent,
		consumer.ReasonMismatch,
		consumer.ReasonLate,
		consumer.ReasonBehind,
		consumer.ReasonWaiting,
		consumer.ReasonCrash,
		consumer.ReasonTooLarge,
		consumer.ReasonUnidentified,
	}
}

// MismatchSuffix is a regular expression, for Go and PostgreSQL, that matches what follows the original ID of a
// mismatch: its hash and, for a timer, when it fired. A message may have no hash.
const MismatchSuffix = `#([0-9a-f]{32}|([0-9a-f]{32})?@[0-9]+)`

// IsRejected is [Rejected] in Go.
func IsRejected(subscriber string, reason consumer.Reason, nextAttempt time.Time) bool {
	name, _, _ := strings.Cut(subscriber, "/")
	return name == OutboxSubscriber && reason == consumer.ReasonPermanent && nextAttempt.After(time.Now())
}

// HasOnlyWaited is [OnlyWaited] in Go.
func HasOnlyWaited(reason consumer.Reason) bool {
	return reason == consumer.ReasonBehind || reason == consumer.ReasonWaiting
}

// RetryIsRisky reports whether an operator's retry can duplicate an effect or crash a worker.
// That is assumed of an unknown reason.
func RetryIsRisky(reason consumer.Reason) bool {
	handlerFailed := reason == consumer.ReasonFailed || reason == consumer.ReasonPermanent
	return !handlerFailed && !HasOnlyWaited(reason)
}
