package origin

import "context"

// NamedEvent is an outbox event whose ID the handler has chosen.
type NamedEvent struct {
	ID, Destination, Topic, Type string
	Scheduled                    bool
}

// EventChecker is implemented by the Source in the context of a message's handler.
type EventChecker interface {
	// CheckEvent logs a warning if the handler's own subscriber will take e for a message that it is handling.
	// It returns an error instead if e is certainly other work, which would be lost.
	CheckEvent(ctx context.Context, e NamedEvent) error
}
