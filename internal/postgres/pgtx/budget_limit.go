package pgtx

import (
	"context"
	"fmt"
	"time"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
)

// A server at its connection limit, as during a rolling update, leaves the main pool with fewer connections
// than slots. Consumers and publishers get that error, and try again by themselves. A request cannot, so it
// returns to the queue, where requests take turns on the connections that the pool has. If it has several, they
// leave one to its other users, which do not wait, and so would never find one free.
//
// A rejection by the server does not send a caller from the main pool to the extension. If the main pool has no
// connection, any caller can therefore fail until the server has room, even while the extension has idle ones.

// limitState records that the server has rejected a connection of the main pool because of its limit. It is
// guarded by the lock of its Budget.
type limitState struct {
	reached time.Time
	err     error
}

// waitsAtLimit takes the error of acquireUnless for slot, and reports whether the caller should return to the queue.
func (b *Budget) waitsAtLimit(slot Slot, err error) bool {
	if slot.share.part.Kind != Route || slot.source != &b.main || !pgerr.Is(err, pgerr.TooManyConnections) {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit = limitState{reached: time.Now(), err: err}
	return true
}

// lacksConnection reports whether one more request on the main pool would need a new connection, which the
// server has just rejected, or the one that requests leave to others. The caller holds the lock.
func (b *Budget) lacksConnection() bool {
	if time.Since(b.limit.reached) >= rejectionDelay {
		return false
	}
	stat := b.main.pool.Stat()
	open := int(stat.IdleConns() + stat.AcquiredConns())
	if b.main.usedBy[Route] >= max(open-1, 1) {
		return true
	}
	return stat.IdleConns() == 0 || b.main.used >= open
}

// blameLimit returns the server's error instead of err, if its limit has kept a request waiting until ctx was done.
func (b *Budget) blameLimit(ctx context.Context, kind Kind, err error) error {
	const validity = 2 * rejectionDelay // includes the time until the next attempt has failed
	b.mu.Lock()
	defer b.mu.Unlock()
	if kind != Route || ctx.Err() == nil || time.Since(b.limit.reached) >= validity {
		return err
	}
	return fmt.Errorf("%w: %w", b.limit.err, ctx.Err())
}
