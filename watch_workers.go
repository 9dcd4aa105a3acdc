package ackafter

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
)

// worker is the latest heartbeat of a runner, for one of its subscriptions.
type worker struct {
	Subscriber, Subscription string
	// The worker has been receiving from a shared queue since SharedSince. That equals SeenAt if it has not.
	SharedSince, SeenAt time.Time
}

const workersSQL = `select subscriber_id, subscription,
	seen_at - coalesce((report ->> 'shared_seconds')::float8, 0) * interval '1 second' as shared_since, seen_at
from %[1]s, jsonb_array_elements_text(report -> 'subscriptions') subscription
where subscriber_id >= '' and state <> 'stopped' and seen_at > now() - interval '1 minute'
order by shared_since`

// minOverlap allows for a heartbeat that was stored late.
const minOverlap = 2 * time.Second

// checkWorkers warns about workers, in any process, that compete with a consumer of the app.
func (w *watch) checkWorkers(ctx context.Context) error {
	if len(w.keepsOrder) == 0 {
		return nil
	}
	workers, err := readIndexed(ctx, w, "workers", workersSQL, pgx.RowToStructByPos[worker])
	readers := map[string]map[string][]worker{} // by subscription and subscriber
	for _, r := range workers {
		if readers[r.Subscription] == nil {
			readers[r.Subscription] = map[string][]worker{}
		}
		bySubscriber := readers[r.Subscription]
		bySubscriber[r.Subscriber] = append(bySubscriber[r.Subscriber], r)
	}
	for subscription, bySubscriber := range readers {
		w.checkReaders(ctx, subscription, bySubscriber)
	}
	return err
}

func (w *watch) checkReaders(ctx context.Context, subscription string, bySubscriber map[string][]worker) {
	for name, replicas := range bySubscriber {
		keepsOrder, own := w.keepsOrder[name]
		if keepsOrder && receiveAtOnce(replicas) {
			w.warn(ctx, "several workers receive from one queue, so the messages of a key can run at once and out of order: "+
				"declare the queue with x-single-active-consumer, or set ackafter.Consumer.Unordered",
				"ackafter.subscriber", name, "subscription", subscription)
		}
		for other := range bySubscriber {
			if own && other != name {
				w.warn(ctx, "another subscriber competes for the messages of this one, so each misses those that the other gets: "+
					"give each its own group, queue, webhook name or destination",
					"ackafter.subscriber", name, "other", other, "subscription", subscription)
			}
		}
	}
}

// receiveAtOnce reports whether two of replicas, which are sorted by SharedSince, have received
// from their queue at the same time. A standby that takes over does not count.
func receiveAtOnce(replicas []worker) bool {
	var busyUntil time.Time // the last SeenAt of the earlier replicas
	for _, r := range replicas {
		if overlap := min(busyUntil.Sub(r.SharedSince), r.SeenAt.Sub(r.SharedSince)); overlap > minOverlap {
			return true
		}
		if r.SeenAt.After(busyUntil) && r.SeenAt.After(r.SharedSince) {
			busyUntil = r.SeenAt
		}
	}
	return false
}
