package operator

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
	"github.com/ackafter/ackafter/internal/tables/steprow"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
	"github.com/ackafter/ackafter/outbox"
)

// A row of the outbox does not show why it is there. A command stays in that table while its queue is paused, and while
// its handler runs.

// An eventWait is why an event is in the outbox.
type eventWait struct{ state, detail string }

// The states of an eventWait.
const (
	statePending = "pending"
	statePaused  = "paused"
	stateRunning = "running"
)

// outboxEvent identifies a row of the outbox by the subscriber name of its destination.
type outboxEvent struct{ subscriber, id string }

// eventWaits has what explains the waits of some events. It explains less if the role cannot read a table.
type eventWaits struct {
	workers *status.Status
	topics  map[outboxEvent]string // read only if a topic is paused
	calls   map[outboxEvent]string // the step in progress, by the subscriber and ID of its message
}

const (
	// callsInProgressSQL and topicsSQL select for the IDs $1.
	callsInProgressSQL = `select origin_name, origin_id, step from {schema}.steps
where finished_at is null and origin_id = any ($1::text[]) and ` + steprow.InProgress
	topicsSQL = `select rtrim('` + outbox.Subscriber + `/' || destination, '/'), id, aggregatetype from {schema}.outbox where id = any ($1::text[])`
)

func readEventWaits(ctx context.Context, pool *pgxpool.Pool, schema string, ids []string) (w eventWaits, err error) {
	w.workers, _ = status.ReadWorkers(ctx, pool, schema) // the events are of use without them
	if w.workers == nil {
		return w, nil
	}
	w.calls, err = readByEvent(ctx, pool, schema, callsInProgressSQL, ids)
	hasPausedTopic := func(sub *status.Subscriber) bool {
		return slices.ContainsFunc(sub.Pauses, func(p heartbeat.Pause) bool { return p.Topic != "" })
	}
	if err == nil && slices.ContainsFunc(w.workers.All(), hasPausedTopic) {
		w.topics, err = readByEvent(ctx, pool, schema, topicsSQL, ids)
	}
	return w, err
}

func readByEvent(ctx context.Context, pool *pgxpool.Pool, schema, sql string, ids []string) (map[outboxEvent]string, error) {
	texts := map[outboxEvent]string{}
	err := pgtx.ReadOnly(ctx, pool, func(tx pgx.Tx) error {
		var e outboxEvent
		var text string
		rows, _ := tx.Query(ctx, pgtext.InSchema(schema, sql), pgx.QueryExecModeDescribeExec, ids)
		_, err := pgx.ForEachRow(rows, []any{&e.subscriber, &e.id, &text}, func() error {
			texts[e] = text
			return nil
		})
		return err
	})
	if pgerr.IsUndefinedOrDenied(err) {
		return nil, nil
	}
	return texts, err
}

// of reports false if nothing more is known than that e waits for a dispatcher.
func (w eventWaits) of(e outboxEvent) (eventWait, bool) {
	if w.workers == nil {
		return eventWait{}, false
	}
	destination := w.workers.Find(e.subscriber)
	if destination == nil {
		return eventWait{}, false
	}
	consumer := w.workers.Find(destination.LocalConsumer())
	pauses := destination.Pauses
	if consumer != nil {
		if step, isCalling := w.calls[outboxEvent{consumer.Name, e.id}]; isCalling && consumer.Running > 0 {
			return eventWait{stateRunning, fmt.Sprintf("a worker of %s is making the call of its step %.100q", consumer.Name, step)}, true
		}
		pauses = slices.Concat(consumer.Pauses, pauses)
	}
	for _, p := range pauses {
		if p.Topic == "" || p.Topic == w.topics[e] {
			return eventWait{statePaused, fmt.Sprintf("paused by %s %s ago: %s", p.Actor, w.workers.Age(p.Since), p.Reason)}, true
		}
	}
	switch {
	case consumer == nil:
		return eventWait{}, false
	case consumer.Running == 0:
		return eventWait{statePending, "waits for a worker of " + consumer.Name + ", and none is running"}, true
	}
	return eventWait{statePending, "a worker of " + consumer.Name + " is handling it, or will in its turn"}, true
}

// readHolders returns the messages that hold the timers of their keys, or none if they cannot be read: the timers are of
// use without them.
func readHolders(ctx context.Context, pool *pgxpool.Pool, schema string) map[string]status.Holder {
	holders, _ := status.ReadHolders(ctx, pool, schema)
	return holders
}

// explainWaits says for each pending event and due timer of t what it waits for.
func (t *Trace) explainWaits(ctx context.Context, pool *pgxpool.Pool, schema string) error {
	var pending, due []*Entry
	var ids []string
	for _, o := range t.Operations {
		for i, e := range o.Entries {
			switch {
			case e.Kind != "event":
			case e.Outcome == statePending:
				pending = append(pending, &o.Entries[i])
				ids = append(ids, e.ID)
			case e.Outcome == overdueTimer:
				due = append(due, &o.Entries[i])
			}
		}
	}
	if len(due) > 0 {
		holders := readHolders(ctx, pool, schema)
		for _, e := range due {
			if h, isHeld := holders[e.Key]; isHeld {
				e.Outcome = status.HeldByStep
				e.Detail += "; since a restore, it waits for " + h.String()
			}
		}
	}
	if len(pending) == 0 {
		return nil
	}
	waits, err := readEventWaits(ctx, pool, schema, ids)
	for _, e := range pending {
		if wait, isKnown := waits.of(outboxEvent{e.Name, e.ID}); isKnown {
			e.Outcome = wait.state
			e.Detail = wait.detail
		}
	}
	return err
}

// explainWaits does the same for the rows of [WaitingEvents], and records which are timers.
func (r *Report) explainWaits(ctx context.Context, pool *pgxpool.Pool, schema string) error {
	if len(r.Rows) == 0 {
		return nil
	}
	cell := func(row []any, column string) string {
		text, _ := row[slices.Index(r.Columns, column)].(string)
		return text
	}
	var ids []string
	for _, row := range r.Rows {
		ids = append(ids, cell(row, "id"))
		r.inOutbox = append(r.inOutbox, cell(row, "state") == awaitsDispatcher)
	}
	waits, err := readEventWaits(ctx, pool, schema, ids)
	holders := readHolders(ctx, pool, schema)
	state := slices.Index(r.Columns, "state")
	for i, row := range r.Rows {
		wait, isKnown := waits.of(outboxEvent{failedrow.SubscriberOf(cell(row, "destination")), ids[i]})
		holder, isHeld := holders[cell(row, "key")]
		switch {
		case r.inOutbox[i] && isKnown:
			row[state] = wait.detail
		case row[state] == overdueTimer && isHeld:
			row[state] = "held by " + holder.String()
		}
	}
	return err
}
