package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/steps"
)

func init() { parts["uses"] = app.uses }

// uses processes two messages that each make a call. Only step_uses shows that one has committed without the result.
func (a app) uses(ctx context.Context) {
	store := must(steps.New(a.pool, steps.Config{Schema: a.schema}))
	defer store.Close()
	if a.resuming {
		check(steps.Undo(ctx, store.Of("tickets", "abandoned"), "charge", func(_ context.Context, _, result string) error {
			fmt.Println("refund of", result)
			return nil
		}))
		return
	}

	broker := memory.New()
	defer start(ctx, a.runner("tickets", broker, func(ctx context.Context, _ pgx.Tx, m *consumer.Message) error {
		if m.Attempt > 1 {
			return nil
		}
		call := func(context.Context, string) (string, error) { return "receipt", nil }
		// Independent lets the retry skip the call. The dumps up to 435984c0 were written without it.
		must(steps.Do(ctx, store.Of("tickets", m.ID), "charge", call, steps.Independent()))
		if m.ID == "abandoned" {
			return errors.New("sold out")
		}
		return nil
	}))()
	broker.Publish(&consumer.Message{ID: "abandoned"}, &consumer.Message{ID: "booked"})
	check(broker.Drained(ctx))
	a.awaitEmpty(ctx, "failed_messages where subscriber_id = 'tickets'")
}
