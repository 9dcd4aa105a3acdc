package status

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/heartbeat"
	"github.com/ackafter/ackafter/internal/recovery"
)

// Each query skips through an index to its groups, and shares countBudget rows among them.
const (
	countBudget = 100_000
	// failedBudget is lower, because failed messages are large and scattered, so each can cost a page.
	failedBudget = 30_000
	limitSQL     = `(select greatest(100, $1::int8 / greatest(1, count(*))) from groups)`
)

const setAsideSQL = `with recursive groups as (
	(select subscriber_id, reason from {schema}.failed_messages order by subscriber_id, reason limit 1)
	union all
	select n.* from groups g, lateral (select subscriber_id, reason from {schema}.failed_messages
		where (subscriber_id, reason) > (g.subscriber_id, g.reason) order by subscriber_id, reason limit 1) n)
select subscriber_id, reason, messages, scheduled, next_attempt, messages = ` + limitSQL + `
from groups g, lateral (select count(*) as messages, count(next_attempt_at) as scheduled, min(next_attempt_at) as next_attempt
	from (select next_attempt_at from {schema}.failed_messages where subscriber_id = g.subscriber_id and reason = g.reason
		order by failed_at limit ` + limitSQL + `) oldest) counts`

func (r *reader) setAside(ctx context.Context) error {
	if !r.canRead("failed_messages") {
		return nil
	}
	var name string
	var reason consumer.Reason
	var messages, scheduled int64
	var next *time.Time
	var limited bool
	err := r.each(ctx, setAsideSQL, []any{failedBudget}, []any{&name, &reason, &messages, &scheduled, &next, &limited}, func() {
		count := func(n int64) Count { return Count{N: n, AtLeast: limited && n > 0} }
		s := &r.subscriber(name).SetAside
		switch reason {
		case consumer.ReasonBehind:
			s.Blocked = count(messages)
			return
		case consumer.ReasonWaiting:
			s.Postponed = count(scheduled)
		default:
			s.Retrying = s.Retrying.Plus(count(scheduled))
		}
		s.RequireAction = s.RequireAction.Plus(count(messages - scheduled))
		s.NextAttempt = earliest(s.NextAttempt, orZero(next))
	})
	for name, sub := range r.subscribers {
		if s := &sub.SetAside; err == nil && len(sub.Pauses) > 0 && !s.NextAttempt.IsZero() {
			err = r.each(ctx, unpausedRetrySQL, []any{name}, []any{&next}, func() { s.NextAttempt = orZero(next) })
		}
	}
	return err
}

const unpausedRetrySQL = `select min(next_attempt_at) from (select next_attempt_at, topic from {schema}.failed_messages
	where subscriber_id = $1::text and next_attempt_at is not null order by next_attempt_at limit 1000) first
where topic not in (select topic from {schema}.pauses where subscriber_id = $1::text)`

// postponedSQL finds the blocked message that has waited longest behind a postponed one.
const postponedSQL = `select head.message_id, b.message_id, b.failed_at
from (select message_id, message_key, failed_at from {schema}.failed_messages
	where subscriber_id = $1::text and reason = 'behind' order by failed_at limit 100) b,
lateral (select message_id, reason, error from {schema}.failed_messages
	where subscriber_id = $1::text and message_key is not null and sha256(message_key) = sha256(b.message_key) order by sequence limit 1) head
where head.reason = 'waiting' and not starts_with(head.error, $2::text) order by b.failed_at limit 1`

// dependencySQL finds the oldest message that waits for a dependency of its handler.
const dependencySQL = `select message_id, error, failed_at
from (select message_id, error, failed_at from {schema}.failed_messages
	where subscriber_id = $1::text and reason = 'waiting' order by failed_at limit 1000) oldest
where starts_with(error, $2::text) order by failed_at limit 1`

// postponed reports a long wait for a dependency, and a handler that may be waiting for a message that
// cannot arrive before it stops waiting.
func (r *reader) postponed(ctx context.Context) error {
	for _, name := range slices.Sorted(maps.Keys(r.subscribers)) {
		if sub := r.subscribers[name]; sub.SetAside.Postponed.N == 0 || sub.Paused() {
			continue
		}
		var head, blocked, cause string
		var since time.Time
		args := []any{name, recovery.DependencyPrefix}
		err := r.each(ctx, dependencySQL, args, []any{&head, &cause, &since}, func() {
			r.status.add(Finding{
				Level: limits{warning: heartbeat.MinWait}.level(r.status.At.Sub(since)), Code: KeyPostponed, Subscriber: name,
				Text:   fmt.Sprintf("message %.100q has waited for a dependency for %s: %.300q", head, r.status.Age(since), strings.TrimPrefix(cause, recovery.DependencyPrefix)),
				Advice: "The handler reports an outage. Restore that dependency, and the messages continue by themselves.",
			})
		})
		if err != nil {
			return err
		}
		err = r.each(ctx, postponedSQL, args, []any{&head, &blocked, &since}, func() {
			r.status.add(Finding{
				Level: limits{warning: heartbeat.MinWait}.level(r.status.At.Sub(since)), Code: KeyPostponed, Subscriber: name,
				Text:   fmt.Sprintf("message %.100q is postponed, and %.100q with the same key has waited behind it for %s", head, blocked, r.status.Age(since)),
				Advice: "If the first waits for the second, neither can succeed: give them different keys, or let the handler accept either order.",
			})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

const eventsSQL = `with recursive groups as (
	(select shard, destination, created_at from {schema}.outbox order by shard, destination, seq limit 1)
	union all
	select n.* from groups g, lateral (select shard, destination, created_at from {schema}.outbox
		where (shard, destination) > (g.shard, g.destination) order by shard, destination, seq limit 1) n)
select destination, created_at, events, events = ` + limitSQL + `
from groups g, lateral (select count(*) as events from (select from {schema}.outbox
	where shard = g.shard and destination = g.destination order by seq limit ` + limitSQL + `) oldest) counts`

const scheduledSQL = `with recursive groups as (
	(select destination from {schema}.outbox_scheduled order by destination limit 1)
	union all
	select n.* from groups g, lateral (select destination from {schema}.outbox_scheduled
		where destination > g.destination order by destination limit 1) n)
select destination, due, first, events, sum(events) over (partition by destination) = ` + limitSQL + `
from groups g, lateral (select not_before <= now() as due, min(not_before) as first, count(*) as events
	from (select not_before from {schema}.outbox_scheduled where destination = g.destination
		order by not_before limit ` + limitSQL + `) oldest group by 1) counts`

// replicatedSQL reports whether a logical replication client, such as Debezium, is reading the outbox.
const replicatedSQL = `select exists (select from pg_catalog.pg_replication_slots where active and database = current_database())
	and exists (select from pg_catalog.pg_publication_tables where schemaname = $1::name and tablename = 'outbox')`

func (r *reader) events(ctx context.Context) error {
	if !r.canRead("outbox") {
		return nil
	}
	var destination string
	var q Queue
	err := r.each(ctx, eventsSQL, []any{countBudget}, []any{&destination, &q.Oldest, &q.N, &q.AtLeast}, func() {
		r.subscriber(SubscriberOf(destination)).Waiting.add(q)
	})
	if err != nil {
		return err
	}
	if sub := r.subscribers[SubscriberOf("")]; sub != nil && len(sub.Workers) == 0 {
		err = r.each(ctx, replicatedSQL, []any{r.schema}, []any{&sub.Replicated}, func() {})
	}
	if err != nil || !r.canRead("outbox_scheduled") {
		return err
	}
	var due bool
	return r.each(ctx, scheduledSQL, []any{countBudget}, []any{&destination, &due, &q.Oldest, &q.N, &q.AtLeast}, func() {
		sub := r.subscriber(SubscriberOf(destination))
		if due {
			sub.Waiting.add(q)
		} else {
			sub.Scheduled.add(q)
		}
	})
}

const webhooksSQL = `with recursive groups as (
	(select source, received_at from {schema}.webhook_deliveries order by source, seq limit 1)
	union all
	select n.* from groups g, lateral (select source, received_at from {schema}.webhook_deliveries
		where source > g.source order by source, seq limit 1) n)
select source, received_at, webhooks, webhooks = ` + limitSQL + `
from groups g, lateral (select count(*) as webhooks from (select from {schema}.webhook_deliveries
	where source = g.source order by seq limit ` + limitSQL + `) oldest) counts`

func (r *reader) webhooks(ctx context.Context) error {
	if !r.canRead("webhook_deliveries") {
		return nil
	}
	var w Webhooks
	return r.each(ctx, webhooksSQL, []any{countBudget}, []any{&w.Source, &w.Oldest, &w.N, &w.AtLeast}, func() {
		r.status.Webhooks = append(r.status.Webhooks, w)
		r.status.add(Finding{
			Level: limits{waitingWarning, waitingCritical}.level(r.status.At.Sub(w.Oldest)), Code: WebhooksWaiting, Subject: "webhooks/" + w.Source,
			Text:   fmt.Sprintf("%s for a worker, the oldest for %s", counted(w.Count, "webhook waits", "webhooks wait"), r.status.Age(w.Oldest)),
			Advice: "Start or resume the worker of this source.",
		})
	})
}
