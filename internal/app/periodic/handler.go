package periodic

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
)

const (
	// handoverDelay postpones a tick whose job is running in another replica.
	handoverDelay = 5 * time.Second
	// absentDelay postpones a tick whose job no replica has had for that long.
	absentDelay = 10 * time.Minute
)

// Handler passes each tick to its job. Create it with [NewHandler]. It is safe for concurrent use.
type Handler struct {
	cfg   Config
	store store
}

// NewHandler returns the handler of cfg.Consumer.
func NewHandler(cfg Config) *Handler { return &Handler{cfg: cfg, store: newStore(cfg)} }

// Handle implements consumer.Handler.
func (h *Handler) Handle(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	i := slices.IndexFunc(h.cfg.Jobs, func(job Job) bool { return job.Name == m.Topic })
	if i < 0 {
		return h.handleUnknown(ctx, tx, m)
	}
	// The key does not keep a retry in one replica from overlapping a later tick in another.
	if err := h.store.lockJob(ctx, tx, m.Topic); err != nil {
		return fmt.Errorf("wait for another tick of the job: %w", err)
	}
	return h.cfg.Jobs[i].Handler.Handle(ctx, tx, m)
}

// handleUnknown handles the tick of a job that a deployment adds or removes. It skips the tick only when
// that is older than CatchUp, so a rollback loses no tick that would have run after downtime.
func (h *Handler) handleUnknown(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	absent, catchUp, err := h.store.absence(ctx, tx, m.Topic)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return consumer.Permanent(fmt.Errorf("the topic %q names no periodic job: write other commands to a destination of App.Local", m.Topic))
	case err != nil:
		return fmt.Errorf("look up the periodic job: %w", err)
	case absent > catchUp:
		h.cfg.Logger.WarnContext(ctx, "skipped a tick of a removed periodic job", "ackafter.subscriber", h.cfg.Consumer, "tick", m.ID)
		return nil
	}
	delay := handoverDelay
	if absent > absentDelay {
		delay = absentDelay
	}
	const noLimit = math.MaxInt64 // either a replica has the job, or its position grows older than CatchUp
	return consumer.Postpone(delay, noLimit, fmt.Errorf("this process lacks the periodic job %q, so the tick waits for one that has it", m.Topic))
}
