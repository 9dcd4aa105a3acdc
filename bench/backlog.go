package main

import (
	"context"

	"github.com/ackafter/ackafter/failures"
)

// storeBacklog fills failed_messages for one turn. The first time, the runner sets the messages aside,
// as it would after a bad deploy. That takes far longer than a turn, so later turns get a copy of its rows.
func (w *work) storeBacklog(ctx context.Context) error {
	db := &database{w.pool}
	if w.backlogSaved {
		return db.exec(ctx, w.Schema, "insert into $schema.failed_messages overriding system value table $schema.backlog")
	}
	w.wire.setLatency(0)
	defer w.wire.setLatency(w.Case.RoundTrip)
	w.broken.Store(true)
	defer w.broken.Store(false)
	if _, err := w.meter.time(ctx, w.Case.Turn, w.release); err != nil {
		return err
	}
	w.backlogSaved = true
	return db.exec(ctx, w.Schema, "create table $schema.backlog as table $schema.failed_messages")
}

// retryAll does what `ackafter retry` does for an operator. Messages that are behind another follow it.
func (w *work) retryAll(ctx context.Context) error {
	store, err := failures.New(w.pool, failures.Config{Schema: w.Schema})
	if err != nil {
		return err
	}
	_, err = store.RetryAll(ctx, failures.Filter{Subscriber: subscriber}, failures.RetryOptions{})
	return err
}
