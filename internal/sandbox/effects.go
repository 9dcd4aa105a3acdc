package sandbox

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype/zeronull"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/sandbox/tables"
	"github.com/ackafter/ackafter/internal/tracing/origin"
	"github.com/ackafter/ackafter/outbox"
)

// The names under which events and steps appear in reports and in Case.Ignore.
const (
	EventsTable = "ackafter_events"
	stepsTable  = "ackafter_steps"
)

// Events returns the run's committed events in order, followed by the scheduled ones.
func (r *Run) Events() []outbox.Event {
	r.T.Helper()
	const columns = `seq, id, destination, aggregatetype, coalesce(aggregateid, ''), type, payload, header_keys, header_values`
	rows, _ := r.DB.Admin.Query(r.Ctx, fmt.Sprintf(`select null::timestamptz, %[1]s from %[2]s.outbox where run = $1
union all select not_before, %[1]s from %[2]s.all_scheduled where run = $1 order by 1 nulls first, 2`, columns, r.DB.Schema), r.Schema)
	events, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (e outbox.Event, err error) {
		var names []string
		var values [][]byte
		err = row.Scan((*zeronull.Timestamptz)(&e.NotBefore), nil, &e.ID, &e.Destination, &e.Topic, &e.Key, &e.Type, &e.Body, &names, &values)
		for i := range min(len(names), len(values)) {
			e.Headers = append(e.Headers, consumer.Header{Key: names[i], Value: values[i]})
		}
		return e, err
	})
	r.Check(err)
	return events
}

// Effects returns the run's events and steps as two tables. It omits what differs between correct
// runs: event IDs, trace context, and the results of steps, which the provider chooses.
func (r *Run) Effects() tables.Schema {
	r.T.Helper()
	written := newTable(EventsTable, "topic", "key", "type", "body", "headers", "destination")
	for _, e := range r.Events() {
		var headers []string
		for _, h := range e.Headers {
			if !slices.Contains([]string{origin.Header, "traceparent", "tracestate", "baggage"}, h.Key) {
				headers = append(headers, h.Key+"="+tables.Mask(h.Value))
			}
		}
		slices.Sort(headers)
		written.Rows = append(written.Rows, []string{e.Topic, e.Key, e.Type, tables.Mask(e.Body), strings.Join(headers, ", "), e.Destination})
	}
	called := newTable(stepsTable, "scope", "id", "step", "state")
	if r.HasSteps() {
		rows, _ := r.DB.Admin.Query(r.Ctx, "select array[scope, scope_id, step, state::text] from "+r.StepsTable())
		var err error
		called.Rows, err = pgx.CollectRows(rows, pgx.RowTo[[]string])
		r.Check(err)
	}
	return tables.Schema{written, called}
}

// HasSteps reports whether a steps.Store was made from a pool of the run.
func (r *Run) HasSteps() bool { return r.Count("select count(to_regclass($1))", r.StepsTable()) > 0 }

// StepsTable returns the name of the run's table of steps, which exists if [Run.HasSteps].
func (r *Run) StepsTable() string { return r.Schema + stepsSuffix + ".steps" }

func newTable(name string, columns ...string) *tables.Table {
	t := &tables.Table{Name: name}
	for _, column := range columns {
		t.Columns = append(t.Columns, tables.Column{Name: name + "." + column})
	}
	return t
}
