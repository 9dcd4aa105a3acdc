// Package sharedpoll lets the parts of an app poll in one round trip. They poll at the same moments, and the first of them
// sends the queries of all.
package sharedpoll

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// gatherTime is how long the first part waits for the others.
const gatherTime = time.Millisecond

// hub is the state of an app's shared polls.
type hub struct {
	mu        sync.Mutex
	clocks    map[string]*Clock // by kind
	gathering map[any]any       // each value is a *group
}

type hubKey struct{}

// Enable returns a context whose users share their polls.
func Enable(ctx context.Context) context.Context {
	return context.WithValue(ctx, hubKey{}, &hub{clocks: map[string]*Clock{}, gathering: map[any]any{}})
}

// Clock has the moments at which the parts of one kind poll. It is safe for concurrent use.
type Clock struct {
	epoch time.Time // it differs between processes, so that their polls alternate
	parts atomic.Int64
}

// Join adds a part to the clock of its kind, for as long as ctx is in use. Without [Enable], the part has a clock of its own.
func Join(ctx context.Context, kind string) *Clock {
	c := &Clock{epoch: time.Now()}
	if h, ok := ctx.Value(hubKey{}).(*hub); ok {
		h.mu.Lock()
		defer h.mu.Unlock()
		c = cmp.Or(h.clocks[kind], c)
		h.clocks[kind] = c
	}
	c.parts.Add(1)
	return c
}

// IsShared reports whether several parts have joined c.
func (c *Clock) IsShared() bool { return c.parts.Load() > 1 }

// Next returns the first tick after last, which is at most interval later.
func (c *Clock) Next(last time.Time, interval time.Duration) time.Time {
	if last.Before(c.epoch) {
		return last.Add(interval)
	}
	return last.Add(interval - last.Sub(c.epoch)%interval)
}

// SendFunc sends queries in one round trip. It must have a timeout. If it succeeds, it returns one result for each query.
type SendFunc[Query, Result any] func([]Query) ([]Result, error)

type group[Query, Result any] struct {
	queries []Query
	done    chan struct{}

	// These are valid after done is closed.
	results []Result
	err     error
}

// groupKey keeps the groups of different types apart.
type groupKey[Key comparable, Query, Result any] struct{ key Key }

var errNotSent = errors.New("the poll of another part has panicked")

// Send sends query together with those that other parts have for the same key now. It calls either send or that of another
// part. withOthers reports that err may be caused by one of those. If ctx is canceled, query may still be sent afterward.
func Send[Key comparable, Query, Result any](ctx context.Context, key Key, query Query,
	send SendFunc[Query, Result]) (result Result, withOthers bool, err error) {
	h, ok := ctx.Value(hubKey{}).(*hub)
	if !ok {
		h = &hub{gathering: map[any]any{}}
	}
	name := groupKey[Key, Query, Result]{key}
	g, place := join[Query, Result](h, name, query)
	if place == 0 {
		g.lead(h, name, send)
	} else {
		select {
		case <-g.done:
		case <-ctx.Done():
			return result, false, ctx.Err()
		}
	}
	if g.err == nil {
		result = g.results[place]
	}
	return result, len(g.queries) > 1, g.err
}

func join[Query, Result any](h *hub, name any, query Query) (g *group[Query, Result], place int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	g, ok := h.gathering[name].(*group[Query, Result])
	if !ok {
		g = &group[Query, Result]{done: make(chan struct{}), err: errNotSent}
		h.gathering[name] = g
	}
	g.queries = append(g.queries, query)
	return g, len(g.queries) - 1
}

func (g *group[Query, Result]) lead(h *hub, name any, send SendFunc[Query, Result]) {
	defer close(g.done)
	time.Sleep(gatherTime)
	h.mu.Lock()
	delete(h.gathering, name)
	h.mu.Unlock()
	g.results, g.err = send(g.queries)
}
