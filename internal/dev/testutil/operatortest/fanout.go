package operatortest

import (
	"fmt"

	"github.com/ackafter/ackafter/internal/tables/timeline"
	"github.com/ackafter/ackafter/internal/tracing/origin"
)

// FanOut stores an operation that begins with an entry of the given kind and ID, whose key is "nightly". Each of
// its customers, from "customer-1" on, has a processed command "invoice-N", a step of that command, and a timer
// "remind-N". That makes three entries for each customer. FanOut returns the operation's ID.
func (s *Fixture) FanOut(kind, id string, customers int) string {
	op := origin.DeriveID(kind, id)
	s.MustExec(s.t, timeline.InsertSQL(s.Schema), timeline.Args(kind, "billing-jobs", timeline.Entry{Operation: op, ID: id, Key: "nightly"})...)
	var commands []timeline.Entry
	for n := 1; n <= customers; n++ {
		commands = append(commands, timeline.Entry{Operation: op, ID: fmt.Sprint("invoice-", n), Key: fmt.Sprint("customer-", n)})
	}
	s.MustExec(s.t, timeline.InsertSQL(s.Schema), timeline.Args(timeline.Message, "invoicing", commands...)...)
	s.MustExec(s.t, `insert into %s.steps (scope, scope_id, step, state, call_key, result, revision, started_at, finished_at, operation_id, origin_name, origin_id)
select 'invoicing', $1::text || n, 'charge', 'done', 'call-' || n, '1', 1, now() + n * interval '1 ms', now(), $1::uuid, 'invoicing', 'invoice-' || n
from generate_series(1, $2::int) n`, op, customers)
	s.MustExec(s.t, `insert into %s.outbox_scheduled (not_before, shard, id, aggregatetype, aggregateid, type, header_keys, header_values)
select now() + interval '3 days', 0, 'remind-' || n, 'timers', 'customer-' || n, '', array[$1::text], array[convert_to($2, 'UTF8')]
from generate_series(1, $3::int) n`, origin.Header, op, customers)
	return op
}
