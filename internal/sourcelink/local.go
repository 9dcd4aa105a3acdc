package sourcelink

// Local is the source of a consumer that reads the outbox of its own database. The same value is the
// publisher of that destination's dispatcher.
type Local interface {
	// LocalDestination returns the outbox.Event.Destination of its events.
	LocalDestination() string
}
