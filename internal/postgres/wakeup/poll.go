package wakeup

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// This file lets the idle dispatchers of a hub poll in one round trip. They poll at the same moments, and the first of them
// sends the statements of all.

// gatherTime is how long the first dispatcher waits for the others.
const gatherTime = time.Millisecond

// AddFunc queues the statements of a poll. Their callbacks may run in another goroutine, and more than once.
type AddFunc func(*pgx.Batch)

// polls is the state of a hub's shared polls.
type polls struct {
	mu          sync.Mutex
	epoch       time.Time // of the ticks; it differs between processes, so that their polls alternate
	subscribers int
	gathering   map[*pgxpool.Pool]*pollGroup
}

type pollGroup struct {
	adds []AddFunc
	done chan struct{}
	err  error // valid after done is closed
}

func (p *polls) subscribe() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.subscribers == 0 {
		p.epoch = time.Now()
		p.gathering = map[*pgxpool.Pool]*pollGroup{}
	}
	p.subscribers++
}

// areShared reports whether there are several subscribers. p may be nil. After a true result, epoch may be read without the lock.
func (p *polls) areShared() bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.subscribers > 1
}

// NextIdlePoll returns the time of the idle poll after last, which is at most interval later.
func (s *Subscription) NextIdlePoll(last time.Time, interval time.Duration) time.Time {
	if !s.polls.areShared() || last.Before(s.polls.epoch) {
		return last.Add(interval)
	}
	return last.Add(interval - last.Sub(s.polls.epoch)%interval)
}

var errNotSent = errors.New("the poll of another dispatcher has panicked")

// IdlePoll runs the statements of add, together with those of the other dispatchers that poll pool now. It calls either send or
// that of another dispatcher, and waits for the result, so send must have a timeout. The statements must only read.
func (s *Subscription) IdlePoll(pool *pgxpool.Pool, add AddFunc, send func(...AddFunc) error) error {
	if !s.polls.areShared() {
		return send(add)
	}
	group, isFirst := s.polls.join(pool, add)
	if isFirst {
		s.polls.lead(pool, group, send)
	}
	<-group.done
	_, isRejected := errors.AsType[*pgconn.PgError](group.err)
	mayBeAnothers := isRejected || errors.Is(group.err, context.Canceled)
	if mayBeAnothers && len(group.adds) > 1 {
		return send(add)
	}
	return group.err
}

func (p *polls) join(pool *pgxpool.Pool, add AddFunc) (group *pollGroup, isFirst bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	group = p.gathering[pool]
	if group == nil {
		isFirst = true
		group = &pollGroup{done: make(chan struct{}), err: errNotSent}
		p.gathering[pool] = group
	}
	group.adds = append(group.adds, add)
	return group, isFirst
}

func (p *polls) lead(pool *pgxpool.Pool, group *pollGroup, send func(...AddFunc) error) {
	defer close(group.done)
	time.Sleep(gatherTime)
	p.mu.Lock()
	delete(p.gathering, pool)
	p.mu.Unlock()
	group.err = send(group.adds...)
}
