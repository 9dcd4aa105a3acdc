package main

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/workers"
)

func init() { parts["pauses"] = app.pauses }

// pauses pauses a subscriber, whose next worker must then wait for the operator.
func (a app) pauses(ctx context.Context) {
	control := must(workers.New(a.pool, workers.Config{Schema: a.schema})).As("on-call")
	target := workers.Target{Subscriber: "shipping"}
	var resumed atomic.Bool
	broker := memory.New()
	runner := a.runner(target.Subscriber, broker, func(_ context.Context, _ pgx.Tx, m *consumer.Message) error {
		fmt.Println("handled", m.ID, "after the pause:", resumed.Load())
		return nil
	})
	if !a.resuming {
		defer start(ctx, runner)()
		a.await(ctx, "exists (select from "+a.schema+".workers where subscriber_id = 'shipping')")
		check(control.Pause(ctx, target, "the carrier is down"))
		return
	}

	broker.Publish(&consumer.Message{ID: "parcel"})
	defer start(ctx, runner)()
	a.await(ctx, "exists (select from "+a.schema+".workers where subscriber_id = 'shipping' and seen_at > now() - interval '5 minutes')")
	must(control.Wait(ctx, target))
	resumed.Store(true)
	check(control.Resume(ctx, target, "the carrier is back"))
	check(broker.Drained(ctx))
}
