package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/puddle/v2"

	"github.com/ackafter/ackafter/internal/util/syncutil"
	"github.com/ackafter/ackafter/migrations"
)

// Migrate connects and migrates the tables, for inbox.Open.
func (in *Inbox) Migrate(ctx context.Context) error {
	connecting, cancel := context.WithTimeout(ctx, in.cfg.ClaimTimeout)
	defer cancel()
	if err := in.pool.Ping(connecting); err != nil {
		return fmt.Errorf("inbox: connect to PostgreSQL: %w", err)
	}
	finish, err := migrations.Start(ctx, in.pool, migrations.Config{Schema: in.cfg.Schema})
	if finish != nil {
		go whileOpen(context.WithoutCancel(ctx), in.pool, finish)
	}
	return err
}

// closedPollInterval is how soon background work notices that its pool is closed.
const closedPollInterval = 250 * time.Millisecond

// whileOpen calls work, and cancels its context when pool is closed. The pool owns the work, because it
// is the only thing that the caller of Open closes. It has no signal for that, so whileOpen polls.
func whileOpen(ctx context.Context, pool *pgxpool.Pool, work func(context.Context)) {
	ctx, cancel := context.WithCancel(ctx)
	var working sync.WaitGroup
	working.Go(func() {
		defer cancel()
		work(ctx)
	})
	for syncutil.Sleep(ctx, closedPollInterval) {
		if isClosed(ctx, pool) {
			cancel()
		}
	}
	working.Wait()
}

func isClosed(ctx context.Context, pool *pgxpool.Pool) bool {
	conn, err := pool.Acquire(ctx) // Close interrupts this
	if err == nil {
		conn.Release()
	}
	return errors.Is(err, puddle.ErrClosedPool)
}
