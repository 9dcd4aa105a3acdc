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

// claimedSQL lists the IDs that inbox.Once has claimed in this transaction, each in hex and between commas.
// Only the server can pass them to outbox.Write, because both accept the transaction of any driver.
const claimedSQL = `pg_catalog.current_setting('ackafter.claimed', true)`

// RememberClaimSQL returns a condition that is always true. It keeps later events of the transaction from
// inheriting id, an SQL expression. The list holds the last 32 kB of IDs, which bounds the cost of a claim.
func RememberClaimSQL(id string) string {
	return `pg_catalog.set_config('ackafter.claimed',
	right(concat(` + claimedSQL + `, ',', encode(convert_to(` + id + `, 'UTF8'), 'hex'), ','), 65536), true) is not null`
}

// ownHeaderValues is headerValues with the event's ID in each ID header that identifies a claimed message.
// The header may be the end of a scoped ID. An event that was given the message's ID is a deliberate copy.
var ownHeaderValues = `nullif(array(select case when lower(name) in ('` + strings.Join(idHeaders, `', '`) + `') and value <> ''
			and strpos(` + claimedSQL + `, encode(value, 'hex') || ',') > 0
			and strpos(` + claimedSQL + `, ',' || encode(convert_to(id, 'UTF8'), 'hex') || ',') = 0
		then convert_to(id, 'UTF8') else value end
	from unnest(nullif(header_keys, '')::text[], ` + headerValues + `) with ordinality as header (name, value, n) order by n), '{}')`
