package retention

import (
	"time"

	"github.com/ackafter/ackafter/internal/tables/horizon"
)

// table defines when the rows of a table expire.
type table struct {
	name            string
	column          string // timestamp from which the retention period is measured
	kind            string // row of the retention table; if empty, keep applies
	keep            time.Duration
	condition       string // additional SQL condition
	hasSubscriber   bool   // the period depends on the column subscriber_id
	keepWhileFailed bool   // keep rows whose message is in failed_messages
	clearBodyOnly   bool   // clear the stored response instead of deleting the row
}

const (
	inboxTable = "processed_messages"
	stepsTable = "steps"
)

// tables lists the largest table last, so that it cannot use up Config.Hours and starve the others.
func tables() []table {
	return []table{
		{name: "begun_attempts", column: "begun_at", kind: processed, hasSubscriber: true},
		{name: "discarded_messages", column: "discarded_at", kind: discarded, hasSubscriber: true},
		{
			name:            "operator_actions",
			column:          "acted_at",
			kind:            actions,
			hasSubscriber:   true,
			keepWhileFailed: true,
			condition:       "action <> 'retention'",
		},
		{name: "duplicate_ages", column: "day", keep: 400 * 24 * time.Hour},
		{name: "redeliveries", column: "last_at", kind: processed, hasSubscriber: true},
		{name: stepsTable, column: "expires_at"},
		{name: "api_idempotency", column: "key_expires_at", condition: "state <> 'pending'"},
		{
			name:          "api_idempotency",
			column:        "expires_at",
			clearBodyOnly: true,
			condition:     "state <> 'pending' and key_expires_at >= now() and (response_body is not null or response_headers is not null)",
		},
		{name: "webhook_receipts", column: "received_at", kind: receipts},
		{name: "timeline", column: "recorded_at", kind: timeline},
		{name: inboxTable, column: "processed_at", kind: processed, hasSubscriber: true, keepWhileFailed: true},
	}
}

func (t table) label() string {
	if t.clearBodyOnly {
		return t.name + ".response_body"
	}
	return t.name
}

// periodsIn returns the periods that apply to rows of t, shortest first. There is at least one.
func (t table) periodsIn(p horizon.Periods) []time.Duration {
	inForce := p.InForce()
	switch {
	case t.kind == "":
		return []time.Duration{t.keep}
	case t.kind != processed && p[t.kind] > 0:
		return []time.Duration{p[t.kind]}
	case len(inForce) == 0:
		return []time.Duration{Forever}
	case t.hasSubscriber:
		return inForce
	}
	return inForce[len(inForce)-1:]
}
