package main

import (
	"context"
	"sync"
)

// gate holds a consumer's messages back between its turns, while the consumer stays connected.
// It is safe for concurrent use.
//
// Each Kafka partition has its own lane. Otherwise the first partition could take a whole turn, and
// leave the workers of the others idle.
type gate struct {
	mu     sync.Mutex
	left   []int         // messages that may still pass, by lane
	opened chan struct{} // closed and replaced by open
}

func newGate(lanes int) *gate {
	return &gate{left: make([]int, lanes), opened: make(chan struct{})}
}

// open lets n more messages pass. n is a multiple of the number of lanes.
func (g *gate) open(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for lane := range g.left {
		g.left[lane] += n / len(g.left)
	}
	close(g.opened)
	g.opened = make(chan struct{})
}

// pass waits until a message may pass, and returns how many do, up to limit. The lane is the remainder
// of position, which is the number of a partition or of an account in it.
func (g *gate) pass(ctx context.Context, position, limit int) (int, error) {
	for {
		n, opened := g.take(position, limit)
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

func (g *gate) take(position, limit int) (n int, opened <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	lane := position % len(g.left)
	n = min(limit, g.left[lane])
	g.left[lane] -= n
	return n, g.opened
}
