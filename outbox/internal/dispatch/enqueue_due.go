package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/restore/checkpointtable"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// EnqueueDue implements outbox.EnqueueDue.
func EnqueueDue(ctx context.Context, pool *pgxpool.Pool, schema, destination string) (total int, err error) {
	if pool == nil {
		return 0, errors.New("outbox: the pool is nil")
	}
	if err := cmp.Or(pgtext.CheckSchema(schema), CheckDestination(destination)); err != nil {
		return 0, fmt.Errorf("outbox: invalid schema or destination: %w", err)
	}
	cfg := Config{Pool: pool, Schema: schema, Destination: destination}.withDefaults()
	s := newStore(cfg)
	s.timers = checkpointtable.NewBriefGate(cfg.Schema)
	for {
		n, err := s.enqueueDue(ctx, cfg.Logger)
		if err != nil {
			return total, fmt.Errorf("outbox: %w", err)
		}
		total += n
		if n < cfg.BatchSize {
			return total, nil
		}
	}
}

// moveScheduled moves due events to the outbox after each signal on due, until stop is closed. It has
// its own goroutine, so that waiting for a row lock delays no other event.
func (d *Dispatcher) moveScheduled(ctx context.Context, due, stop <-chan struct{}) {
	for {
		select {
		case <-due:
		case <-stop:
			return
		}
		moved, err := d.store.enqueueDue(ctx, d.cfg.Logger)
		d.health.record(enqueuing, err)
		if moved > 0 {
			d.Wake()
		} else if syncutil.ClosedWithin(stop, d.cfg.Poll/2) {
			return
		}
	}
}
