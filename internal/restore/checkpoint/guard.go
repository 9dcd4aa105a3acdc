package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

const (
	// pollInterval is how often the checkpoints are verified, and a blocked step is retried.
	pollInterval = time.Second
	// idlePollInterval applies to the verification after idleAfter without a claim or an error. It only
	// delays the start of a replay: claims and timers detect another server by themselves.
	idlePollInterval = 15 * time.Second
	idleAfter        = time.Minute
	// storeTimeout limits each call of the Store.
	storeTimeout = 5 * time.Second
)

// Guard protects one runner. Set its fields before the first call. It is safe for concurrent use.
type Guard struct {
	Store      Store
	Subscriber string
	// Limit is the age of lost work beyond which a rewind requires confirmation.
	Limit  time.Duration
	Logger *slog.Logger

	rewinds atomic.Int64

	mu      sync.Mutex
	blocked map[Partition]blockage // the zero Partition stands for the whole source
}

// blockage is why, and since when, a partition cannot start.
type blockage struct {
	since time.Time
	cause error
}

// Run calls source with a context that carries a [Keeper], and returns its result. When the database
// changes, Run cancels that context and calls source again.
func (g *Guard) Run(ctx context.Context, source func(context.Context) error) error {
	for {
		server, ok := g.findServer(ctx)
		if !ok {
			return nil
		}
		changed, err := g.runOn(ctx, server, source)
		if !changed || (err != nil && !errors.Is(err, context.Canceled)) {
			return err
		}
		g.Logger.WarnContext(ctx, "the database was restarted, replaced or restored; rejoining the group to compare its checkpoints with the committed offsets")
		syncutil.Sleep(ctx, pollInterval/10)
	}
}

// findServer waits for a writable server. It returns false if ctx is canceled first.
func (g *Guard) findServer(ctx context.Context) (server string, ok bool) {
	err := g.retry(ctx, Partition{}, func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, storeTimeout)
		defer cancel()
		server, _, err = g.Store.Load(ctx, nil)
		return err
	})
	return server, err == nil
}

// runOn calls source with a Keeper for server, and reports whether the Keeper stopped it.
func (g *Guard) runOn(ctx context.Context, server string, source func(context.Context) error) (changed bool, err error) {
	ctx, stop := context.WithCancel(ctx)
	k := &Keeper{guard: g, server: server, stop: stop, turn: make(chan struct{}, 1), trackers: map[*Tracker]struct{}{}}
	var watching sync.WaitGroup
	watching.Go(func() { k.watch(ctx) })
	err = source(NewContext(ctx, k))
	stop()
	watching.Wait()
	return k.changed.Load(), err
}

// retry calls step until it succeeds or ctx is canceled. Meanwhile, Blocked
// reports its error.
func (g *Guard) retry(ctx context.Context, p Partition, step func() error) error {
	defer g.unblock(p)
	for ctx.Err() == nil {
		err := step()
		if err == nil {
			return nil
		}
		if ctx.Err() == nil {
			g.block(ctx, p, err)
		}
		syncutil.Sleep(ctx, pollInterval)
	}
	return ctx.Err()
}

// block records why p cannot start, and logs the first cause and each request for confirmation.
func (g *Guard) block(ctx context.Context, p Partition, cause error) {
	waits := errors.Is(cause, errUnconfirmed)
	if !waits {
		cause = fmt.Errorf("compare the checkpoints: %w", cause)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	b, known := g.blocked[p]
	switch {
	case waits && !errors.Is(b.cause, errUnconfirmed):
		g.Logger.ErrorContext(ctx, "a rewind requires confirmation", "error", cause)
	case len(g.blocked) == 0:
		g.Logger.WarnContext(ctx, "cannot compare the checkpoints; retrying", "error", cause)
	}
	if !known {
		b.since = time.Now()
	}
	b.cause = cause
	if g.blocked == nil {
		g.blocked = map[Partition]blockage{}
	}
	g.blocked[p] = b
}

func (g *Guard) unblock(p Partition) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.blocked, p)
}

// Blocked returns since when and why a partition cannot start, or a nil error if none is blocked.
// A nil Guard is never blocked.
func (g *Guard) Blocked() (time.Time, error) {
	if g == nil {
		return time.Time{}, nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	var oldest blockage
	for _, b := range g.blocked {
		if oldest.cause == nil || b.since.Before(oldest.since) {
			oldest = b
		}
	}
	return oldest.since, oldest.cause
}

// Rewinds returns the number of rewinds that were started. It is zero for a nil Guard.
func (g *Guard) Rewinds() int {
	if g == nil {
		return 0
	}
	return int(g.rewinds.Load())
}
