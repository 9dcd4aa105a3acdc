package main

import (
	"context"
	"sync"
)

// gate holds a consumer's messages back between its turns, while the consumer stays connected.
// It is safe for concurrent use.
type gate struct {
	mu     sync.Mutex
	left   int           // messages that may still pass
	opened chan struct{} // closed and replaced by open
}

func newGate() *gate { return &gate{opened: make(chan struct{})} }

// open lets n more messages pass.
func (g *gate) open(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.left += n
	close(g.opened)
	g.opened = make(chan struct{})
}

// pass waits until a message may pass, and returns how many do, up to limit.
func (g *gate) pass(ctx context.Context, limit int) (int, error) {
	for {
		n, opened := g.take(limit)
		if n > 0 {
			return n, nil
		}
		select {
		case <-opened:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

func (g *gate) take(limit int) (n int, opened <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	n = min(limit, g.left)
	g.left -= n
	return n, g.opened
}
