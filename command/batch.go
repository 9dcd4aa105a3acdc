package command

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/commandlink"
	"github.com/ackafter/ackafter/internal/tracing/muxtype"
)

// This file lets consumer.Config.MaxBatch apply to calls.

type (
	batcher = commandlink.Batcher[pgx.Tx, *consumer.Message]
	booking = commandlink.Booking[pgx.Tx]
)

// Batches implements commandlink.Batcher.
func (h *callHandler[In, Out]) Batches() bool { return h.Prepare == nil }

// PlaceOf implements commandlink.Batcher.
func (h *callHandler[In, Out]) PlaceOf(*consumer.Message) commandlink.Place {
	if h.Prepare != nil {
		return commandlink.Alone
	}
	return commandlink.CallsAhead
}

// CallAhead implements commandlink.Batcher.
func (h *callHandler[In, Out]) CallAhead(ctx context.Context, m *consumer.Message) (book booking, err error) {
	call := consumer.JSON(func(ctx context.Context, _ pgx.Tx, in In) error {
		if err := h.admit(ctx); err != nil {
			return err
		}
		out, err := h.call(ctx, in)
		if err != nil && !h.booksRefusal(err) {
			return h.failure(err)
		}
		book = func(ctx context.Context, tx pgx.Tx) error { return h.record(ctx, tx, in, out, err) }
		return nil
	})
	err = call.Handle(ctx, nil, m)
	return book, err
}

// Batches implements commandlink.Batcher. Without a call, the queue has the batches of any handler.
func (h *queueHandler) Batches() bool { return len(h.calls) > 0 }

// PlaceOf implements commandlink.Batcher.
func (h *queueHandler) PlaceOf(m *consumer.Message) commandlink.Place {
	if call, ok := h.calls[m.Type]; ok {
		return call.PlaceOf(m)
	}
	return commandlink.InTurn
}

// CallAhead implements commandlink.Batcher.
func (h *queueHandler) CallAhead(ctx context.Context, m *consumer.Message) (booking, error) {
	if err := h.commands[m.Type].checkFields(m.Body); err != nil {
		return nil, err
	}
	muxtype.Record(ctx, m.ID, m.Type)
	return h.calls[m.Type].CallAhead(ctx, m)
}
