package outboxrow

import (
	"slices"
	"strings"
)

// idHeaders are the headers, in lower case, by which receivers commonly deduplicate.
var idHeaders = []string{"message-id", "id", "ce_id", "ce-id", "cloudevents:id", "cloudevents_id", "idempotency-key", "webhook-id"}

// IsIDHeader reports whether receivers commonly deduplicate by the header name.
func IsIDHeader(name string) bool {
	return slices.ContainsFunc(idHeaders, func(known string) bool { return strings.EqualFold(known, name) })
}

// The rest of this file keeps an event from inheriting the ID of a message that inbox.Once has claimed. A
// receiver would take two such events for one. For example:
//
//  1. inbox.Once claims the message "p-1", and RememberClaimSQL appends ",702d31," to a setting of the
//     transaction. 702d31 is "p-1" in hex, which cannot contain a comma.
//  2. The caller writes the event "e-7" with the headers of that message, including "message-id: p-1".
//  3. ownHeaderValues finds "702d31," in the setting, and stores "message-id: e-7" instead.
//
// The IDs pass through the server because inbox.Once and outbox.Write share only the transaction, which may
// be that of any driver.

// claimedSQL is the value of that setting.
const claimedSQL = `pg_catalog.current_setting('ackafter.claimed', true)`

// RememberClaimSQL returns a condition that is always true. It keeps later events of the transaction from
// inheriting id, an SQL expression. The list holds the last 32 kB of IDs, which bounds the cost of a claim.
func RememberClaimSQL(id string) string {
	return `pg_catalog.set_config('ackafter.claimed',
	right(concat(` + claimedSQL + `, ',', encode(convert_to(` + id + `, 'UTF8'), 'hex'), ','), 65536), true) is not null`
}

const (
	// valueIsClaimedSQL holds if a claimed ID ends with the header's value. Matching only the end also finds
	// "p-1" in the scoped ID "5:north/p-1".
	valueIsClaimedSQL = `strpos(` + claimedSQL + `, encode(value, 'hex') || ',') > 0`
	// eventHasOwnIDSQL holds unless the event was given the ID of a claimed message, as a deliberate copy is.
	eventHasOwnIDSQL = `strpos(` + claimedSQL + `, ',' || encode(convert_to(id, 'UTF8'), 'hex') || ',') = 0`
)

// isIDHeaderSQL is IsIDHeader for a header that is not empty.
var isIDHeaderSQL = `lower(name) in ('` + strings.Join(idHeaders, `', '`) + `') and value <> ''`

// ownHeaderValues is headerValues with the event's ID in each ID header that identifies a claimed message.
var ownHeaderValues = `nullif(array(select case when ` + isIDHeaderSQL + `
			and ` + valueIsClaimedSQL + `
			and ` + eventHasOwnIDSQL + `
		then convert_to(id, 'UTF8') else value end
	from unnest(nullif(header_keys, '')::text[], ` + headerValues + `) with ordinality as header (name, value, n) order by n), '{}')`
