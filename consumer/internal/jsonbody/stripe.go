package jsonbody

import (
	"fmt"
	"maps"
	"slices"
)

// The values of "object" in Stripe's events, as JSON. A thin event only refers to its object.
const (
	stripeEvent     = `"event"`
	stripeThinEvent = `"v2.core.event"`
)

// stripeEventMembers are the members that an event may have beside its payload.
var stripeEventMembers = fields{"id", "object", "type", "created", "livemode", "account", "context", "reason",
	"api_version", "pending_webhooks", "request"}

func isStripeEvent(o object) bool {
	kind := string(o["object"])
	return kind == stripeThinEvent || (kind == stripeEvent && members(members(o["data"])["object"]) != nil)
}

// isClerkEvent reports whether o has the marker of Stripe's events, but its object directly in "data".
func isClerkEvent(o object) bool {
	return string(o["object"]) == stripeEvent && hasAnyPrefix(members(o["data"])["object"], `"`)
}

// checkClerkEvent returns an error if the target describes the event's object. Unlike other envelopes, such an event has
// no ID, so a target that asks for one means that of the object.
func checkClerkEvent(event object, t *target) error {
	missing := t.filledBy(event["data"]).without(t.filled)
	if t.fields.has("data") || len(missing) == 0 {
		return nil
	}
	return fmt.Errorf(`it is an event as Clerk sends it, which has no %q itself: %s`, missing, envelopeHint("data"))
}

// checkStripeEvent returns an error if the target describes the event's object instead of the event.
// The event is not unwrapped: a failed payment has the same object and amount as a successful one.
func checkStripeEvent(event object, t *target) error {
	if t.fields.has("data") || t.fields.has("related_object") {
		return nil
	}
	own := slices.AppendSeq(slices.Concat(stripeEventMembers, t.filled), maps.Keys(event))
	payload := members(event["data"])["object"]
	missing := t.fields.without(own)
	switch {
	case t.custom:
		missing = t.filledBy(payload).without(own)
	case t.fields.has("type"): // probably a struct for the event, which may have fields for other uses
		missing = missing.looselyIn(members(payload))
	}
	if len(missing) == 0 {
		return nil
	}
	member := "data"
	if payload == nil {
		member = "related_object"
	}
	return fmt.Errorf(`it is a Stripe event, which has no %q itself, and whose "type" says what happened to its object: %s`,
		missing, envelopeHint(member))
}
