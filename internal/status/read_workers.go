package status

import (
	"context"
	"encoding/json"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/heartbeat"
	"github.com/ackafter/ackafter/internal/postgres/layout"
)

// workersSQL returns every running worker, and the last 100 others of each subscriber.
const workersSQL = `select subscriber_id, id, kind, host, pid, version, started_at, seen_at, report::text
from (select *, row_number() over (partition by subscriber_id, alive order by seen_at desc) as n
	from {schema}.workers, lateral (select state <> 'stopped' and seen_at > now() - make_interval(secs => $1::float8)) as presence (alive)) w
where alive or n <= 100
order by subscriber_id, alive desc, case when not alive then n end, host, pid, id`

func (r *reader) workers(ctx context.Context) error {
	if !r.canRead("workers") {
		return nil
	}
	r.status.heartbeats = true
	var row Worker
	var report []byte
	dest := []any{&row.Subscriber, &row.ID, &row.Kind, &row.Host, &row.PID, &row.Version, &row.StartedAt, &row.SeenAt, &report}
	return r.each(ctx, workersSQL, []any{heartbeat.Timeout.Seconds()}, dest, func() {
		w := row
		_ = json.Unmarshal(report, &w.Report) // a field of another type, from a later version, stays zero
		w.Presence = presenceOf(w, r.status.At)
		if w.Kind == heartbeat.Cleaner {
			r.status.Retention.Cleaners = append(r.status.Retention.Cleaners, w)
			return
		}
		sub := r.subscriber(w.Subscriber)
		sub.Workers = append(sub.Workers, w)
	})
}

func presenceOf(w Worker, now time.Time) Presence {
	switch {
	case w.State == heartbeat.Stopped && w.Reason == "":
		return Stopped
	case w.State == heartbeat.Stopped:
		return Failed
	case now.Sub(w.SeenAt) >= heartbeat.Timeout:
		return Lost
	}
	return Alive
}

// addUpWorkers sets the fields of s that summarize its running workers.
func (s *Subscriber) addUpWorkers() {
	var ownLag, sharedLag int64
	var sharedGrowth float64
	hasLag := false
	for _, w := range s.alive() {
		s.Running++
		s.Rate += w.Rate
		s.RecentHandled += w.RecentHandled
		s.RecentFailed += w.RecentFailed + int64(w.Retrying)
		if w.Lag == nil {
			continue
		}
		hasLag = true
		if !w.Lag.Shared {
			ownLag += w.Lag.Messages
			s.LagGrowth += w.LagGrowth
			continue
		}
		ownLag += w.Lag.Own
		sharedLag = max(sharedLag, w.Lag.Messages-w.Lag.Own)
		if sharedGrowth == 0 { // a worker that has just started knows no trend
			sharedGrowth = w.LagGrowth
		}
	}
	s.LagGrowth += sharedGrowth
	if hasLag {
		total := ownLag + sharedLag
		s.Lag = &total
	}
	if s.RecentFailed > 0 {
		s.FailureRatio = float64(s.RecentFailed) / float64(s.RecentFailed+s.RecentHandled)
	}
}

func (s *Subscriber) alive() (alive []Worker) {
	for _, w := range s.Workers {
		if w.Presence == Alive {
			alive = append(alive, w)
		}
	}
	return alive
}

func (r *reader) pauses(ctx context.Context) error {
	if !r.canRead("pauses") {
		return nil
	}
	var name string
	var p heartbeat.Pause
	const sql = `select subscriber_id, topic, reason, actor, paused_at from {schema}.pauses order by subscriber_id, topic`
	return r.each(ctx, sql, nil, []any{&name, &p.Topic, &p.Reason, &p.Actor, &p.Since}, func() {
		sub := r.subscriber(name)
		sub.Pauses = append(sub.Pauses, p)
	})
}

const subscribersSQL = `with recursive names (name) as (select min(subscriber_id) from {schema}.processed_messages
	union all
	select (select min(subscriber_id) from {schema}.processed_messages where subscriber_id > name) from names where name is not null)
select name from names where name is not null`

// knownSubscribers adds the subscribers that have handled messages, with or without heartbeats.
func (r *reader) knownSubscribers(ctx context.Context) error {
	if !r.canRead("processed_messages") {
		return nil
	}
	if r.layout.Distributed {
		names, err := layout.Subscribers(ctx, r.tx, r.schema)
		for _, name := range names {
			r.subscriber(name)
		}
		return err
	}
	var name string
	return r.each(ctx, subscribersSQL, nil, []any{&name}, func() { r.subscriber(name) })
}

// recentlyHandledSQL reads the last pages of processed_messages, which has no index on its time. New rows
// are usually there, so it finds evidence of work, but cannot prove its absence.
// It finds nothing in a partitioned table, or before PostgreSQL 14, which cannot scan a range of pages.
const recentlyHandledSQL = `select subscriber_id, max(processed_at) from {schema}.processed_messages
where current_setting('server_version_num')::int >= 140000 and pg_relation_size($1::text::regclass) > 0
	and ctid >= (select format('(%s,0)', greatest(0, pg_relation_size($1::text::regclass) / current_setting('block_size')::int8 - 32))::tid)
	and processed_at > now() - interval '5 minutes'
group by subscriber_id`

// unreported finds the subscribers that still handle messages after their last heartbeat. That happens
// when a deployment is rolled back to a version without heartbeats.
func (r *reader) unreported(ctx context.Context) error {
	lastSeen := map[string]time.Time{}
	for name, sub := range r.subscribers {
		if len(sub.Workers) > 0 && sub.Workers[0].Presence != Alive {
			lastSeen[name] = sub.Workers[0].SeenAt
		}
	}
	if len(lastSeen) == 0 || r.layout.Remote || !r.canRead("processed_messages") {
		return nil
	}
	var name string
	var handled time.Time
	table := pgx.Identifier{r.schema, "processed_messages"}.Sanitize()
	return r.each(ctx, recentlyHandledSQL, []any{table}, []any{&name, &handled}, func() {
		// A worker that was killed may have handled messages until its next heartbeat was due.
		if seen, ok := lastSeen[name]; ok && handled.Sub(seen) > heartbeat.Timeout {
			r.subscribers[name].Unreported = true
		}
	})
}
