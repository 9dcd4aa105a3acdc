package consumer

import (
	"context"

	"github.com/ackafter/ackafter/consumer/internal/keyqueue"
)

// This file lets the commands of App.Local share the two transactions of their crash markers. It applies only with
// ConcurrentCalls. Those commands run one to a transaction, and no rush exempts them, because they rarely wait for a worker.

// sharedMarkers is how many commands share a transaction. If the process dies, that many can count a crash although they
// had not begun, like all those in a call. Only a command that then crashes alone reaches CrashLimit.
const sharedMarkers = 32

// markerSharing is the part of crashMarkers that stores markers ahead.
type markerSharing struct {
	queue *keyqueue.Queue[*task]
	turn  chan struct{} // full while a worker stores markers, or one could arrive after its command has ended
}

func newMarkerSharing(queue *keyqueue.Queue[*task]) *markerSharing {
	return &markerSharing{queue: queue, turn: make(chan struct{}, 1)}
}

// markShared stores a marker for t and for the commands that are next, unless t has one already. It leaves a command
// with earlier crashes to mark.
func (c *crashMarkers) markShared(ctx context.Context, t *task) error {
	if c.sharing == nil || !mayShareMarker(t) {
		return nil
	}
	if !c.has(t) {
		if err := c.storeAhead(ctx, t); err != nil {
			return err
		}
	}
	if c.has(t) {
		t.crash.marker = markerStored
	}
	return nil
}

func mayShareMarker(t *task) bool {
	return t.crash.marker == markerNeeded && !t.crash.suspected() && t.aside == nil
}

func (c *crashMarkers) storeAhead(ctx context.Context, first *task) error {
	c.sharing.turn <- struct{}{}
	defer func() { <-c.sharing.turn }()
	if c.has(first) {
		return nil
	}
	ts := []*task{first}
	ids := []string{first.m.ID} // copied, because other workers may take those tasks
	c.sharing.queue.Peek(sharedMarkers-1, func(t *task) {
		if mayShareMarker(t) && !c.has(t) {
			ts = append(ts, t)
			ids = append(ids, t.m.ID)
		}
	})
	crashes, err := c.detector.mark(ctx, ids, false)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, t := range ts[:min(len(ts), len(crashes))] {
		if crashes[i] == 0 {
			c.ids[t] = ids[i]
		}
	}
	return nil
}

// has reports whether a marker of t is stored.
func (c *crashMarkers) has(t *task) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.ids[t]
	return ok
}

// clearSettled is clear for messages that are about to be acknowledged. It may leave the marker of a processed command
// to a later call, while another command has one. If the process dies first, every copy of that command is a duplicate.
func (c *crashMarkers) clearSettled(ctx context.Context, ts []*task, verdicts []Verdict) {
	if c.sharing == nil || verdicts[0] != Processed || !c.postponeClear(ts[0]) {
		c.clear(ctx, ts)
	}
}

func (c *crashMarkers) postponeClear(t *task) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	id, ok := c.ids[t]
	if !ok || len(c.ids) == 1 || c.detector.clearsPending() >= sharedMarkers-1 {
		return false
	}
	delete(c.ids, t)
	c.detector.clearLater(id)
	return true
}
