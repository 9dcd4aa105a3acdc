package consumertest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/sandbox"
)

// calls returns the run's requests whose effect a retry could repeat.
func (r *run) calls() []sandbox.Call {
	return slices.DeleteFunc(r.Provider.Calls(), func(c sandbox.Call) bool { return !c.NeedsKey() })
}

// messageOf returns the ID of the message that was being handled, or "" if that is unknown.
func messageOf(c sandbox.Call) string {
	if inv, ok := c.Context().Value(invocationKey{}).(*invocation); ok {
		return strings.Join(inv.ids, ", ")
	}
	if m := consumer.MessageFrom(c.Context()); m != nil {
		return m.ID
	}
	return ""
}

const callAdvice = `
A rollback does not undo this request, and each retry sends it again. Make the call a step (package steps), send
the message ID as Idempotency-Key or the service's equivalent, or write an outbox event instead.
`

// checkIdempotencyKeys reports a request that carries neither an idempotency key nor a message ID.
func (fx *fixture) checkIdempotencyKeys(r *run) string {
	for _, c := range r.calls() {
		if c.Header.Get(sandbox.KeyHeader) == "" && !c.Mentions(messageOf(c)) && !c.Mentions(c.Step.Key) &&
			!slices.ContainsFunc(fx.Messages, func(m *consumer.Message) bool { return c.Mentions(m.ID) }) {
			return fmt.Sprintf("the handler calls a service without a key while handling %s:\n\n    %s\n",
				cmp.Or(messageOf(c), "a message"), c.Target()) + callAdvice
		}
	}
	return ""
}

// checkStableKeys reports an idempotency key that changed when the same message was handled again.
func checkStableKeys(first, again *run) string {
	known := map[string]bool{}
	for _, c := range first.calls() {
		known[c.Target()+c.Header.Get(sandbox.KeyHeader)] = true
	}
	for _, c := range again.calls() {
		if key := c.Header.Get(sandbox.KeyHeader); key != "" && !known[c.Target()+key] {
			return fmt.Sprintf("the handler calls a service with a key that changes between attempts, while handling %s:\n\n    %s\n    %s: %s\n",
				cmp.Or(messageOf(c), "a message"), c.Target(), sandbox.KeyHeader, key) + callAdvice
		}
	}
	return ""
}
