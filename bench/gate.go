package main

import (
	"context"
	"slices"
	"sync"
)

// gate holds a consumer's messages back between its turns, while the consumer stays connected.
// It is safe for concurrent use.
type gate struct {
	mu      sync.Mutex
	left    int // messages that may still pass
	waiting []gateWaiter
}

type gateWaiter struct {
	limit   int
	granted chan int
}

func newGate() *gate { return new(gate) }

// open lets n more messages pass. It divides them among the waiting streams, or one partition would get a whole turn.
func (g *gate) open(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.left += n
	for len(g.waiting) > 0 && g.left > 0 {
		w := g.waiting[0]
		share := min(w.limit, (g.left+len(g.waiting)-1)/len(g.waiting))
		g.waiting = g.waiting[1:]
		g.left -= share
		w.granted <- share
	}
}

// pass waits until a message may pass, and returns how many do, up to limit.
func (g *gate) pass(ctx context.Context, limit int) (int, error) {
	granted := g.ask(limit)
	select {
	case n := <-granted:
		return n, nil
	case <-ctx.Done():
		g.withdraw(granted)
		return 0, ctx.Err()
	}
}

func (g *gate) ask(limit int) chan int {
	g.mu.Lock()
	defer g.mu.Unlock()
	granted := make(chan int, 1)
	if g.left == 0 {
		g.waiting = append(g.waiting, gateWaiter{limit, granted})
		return granted
	}
	n := min(limit, g.left)
	g.left -= n
	granted <- n
	return granted
}

// withdraw ends a request of ask, and takes back what it has been granted.
func (g *gate) withdraw(granted chan int) {
	g.mu.Lock()
	g.waiting = slices.DeleteFunc(g.waiting, func(w gateWaiter) bool { return w.granted == granted })
	g.mu.Unlock()
	select {
	case n := <-granted:
		g.open(n)
	default:
	}
}
