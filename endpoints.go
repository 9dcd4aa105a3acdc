package ackafter

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/brokerlink"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
	"github.com/ackafter/ackafter/internal/workers/workertable"
	"github.com/ackafter/ackafter/webhook"
)

// addEndpoints reports the requests of the endpoints that this process does not consume. A runner reports those of the others.
func (w *wiring) addEndpoints(endpoints []*webhook.Endpoint, consumers []consumer.Config[pgx.Tx]) {
	for _, endpoint := range endpoints {
		reads := func(c consumer.Config[pgx.Tx]) bool {
			return slices.Equal(subscriptionsOf(c.Source), endpoint.Subscriptions())
		}
		if !slices.ContainsFunc(consumers, reads) {
			w.runnables = append(w.runnables, endpointReporter{endpoint, workertable.New(w.conns.pool, w.cfg.Schema), w.cfg.Logger})
		}
	}
}

// endpointReporter sends the heartbeats of an endpoint that only receives.
type endpointReporter struct {
	endpoint brokerlink.RequestCounter
	store    heartbeat.Store
	log      *slog.Logger
}

// Run implements consumer.Runnable.
func (r endpointReporter) Run(ctx context.Context) error {
	h := heartbeat.Start(ctx, heartbeat.Config{
		Kind:       heartbeat.Endpoint,
		Subscriber: "webhooks/" + r.endpoint.Requests().Endpoint,
		Store:      r.store,
		Sample: func() heartbeat.Sample {
			return heartbeat.Sample{State: string(consumer.Running), Requests: new(r.endpoint.Requests())}
		},
		Obey:        func([]heartbeat.Pause) {}, // an endpoint stores its deliveries during a pause too
		Interval:    6 * time.Second,
		MayBeIdle:   true,
		StopTimeout: time.Second,
		Logger:      r.log,
	})
	<-ctx.Done()
	h.Stop(nil)
	return nil
}
