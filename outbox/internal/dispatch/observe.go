package dispatch

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/tables/timeline"
	"github.com/ackafter/ackafter/internal/tracing/observe"
	"github.com/ackafter/ackafter/internal/util/unwrap"
	"github.com/ackafter/ackafter/operation"
)

// publishObserved calls the publisher, and reports the call to Config.Observer.
func publishObserved(ctx context.Context, cfg *Config, ms []*consumer.Message) (results []error) {
	activity := operation.Activity{Kind: operation.KindPublish, Name: cfg.Destination, Events: ms}
	if namer, ok := unwrap.Find[consumer.SystemNamer](cfg.Publisher); ok {
		activity.System = namer.System()
	}
	observe.Do(ctx, cfg.Observer, cfg.Logger, activity, func(ctx context.Context) operation.Result {
		results = cfg.Publisher.Publish(ctx, ms)
		if results != nil && len(results) != len(ms) {
			return operation.Result{Err: consumer.ErrOutage}
		}
		return operation.Result{EventErrors: results}
	})
	return results
}

// queueTimeline records the outcome of entries in the transaction that settles them.
func queueTimeline(b *pgx.Batch, cfg *Config, entries []*entry) {
	if !cfg.Timeline {
		return
	}
	var recorded []timeline.Entry
	for _, e := range entries {
		if e.state == confirmed {
			recorded = append(recorded, timeline.Of(&e.Message))
		} else if e.failure != nil {
			recorded = append(recorded, timeline.OfFailure(&e.Message, e.failure.reason, e.failure.text))
		}
	}
	if len(recorded) > 0 {
		b.Queue(timeline.InsertSQL(cfg.Schema), timeline.Args(timeline.Event, cfg.subscriber(), recorded...)...)
	}
}
