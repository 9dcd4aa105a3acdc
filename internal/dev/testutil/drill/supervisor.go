package drill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Supervisor starts, monitors and kills worker processes. It is safe for concurrent use, but only one
// goroutine at a time may call a method that waits.
type Supervisor struct {
	command func(number int) (*exec.Cmd, error) // prepares a worker process
	fail    func(error)                         // aborts the drill
	changed chan struct{}                       // wakes await

	mu        sync.Mutex
	processes []*Process // running processes
	started   int
	totals    totals
	usage     map[int][]Usage // by Process.Number
}

// totals accumulates the reports of all workers, including those that have exited.
type totals struct {
	deliveries int
	delivered  map[string]bool // ids
	settled    map[string]bool // ids
}

// Counts are totals over all workers, including those that have exited.
type Counts struct {
	Deliveries int // including redeliveries
	Delivered  int // distinct orders
	Settled    int // orders that were committed, or set aside, and about to be acknowledged
}

// Counts returns what the workers have reported so far.
func (s *Supervisor) Counts() Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Counts{Deliveries: s.totals.deliveries, Delivered: len(s.totals.delivered), Settled: len(s.totals.settled)}
}

// Start starts n workers. It holds the lock, so that KillAll cannot miss one.
func (s *Supervisor) Start(n int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for range n {
		s.started++
		p, err := startProcess(s, s.started)
		if err != nil {
			return fmt.Errorf("start worker %d: %w", s.started, err)
		}
		s.processes = append(s.processes, p)
	}
	return nil
}

// recordExit records that a worker has exited.
func (s *Supervisor) recordExit(p *Process, err error) {
	s.mu.Lock()
	s.processes = slices.DeleteFunc(s.processes, func(other *Process) bool { return other == p })
	expected := p.stopping
	s.mu.Unlock()
	p.err = err
	close(p.ended)
	s.signal()
	if !expected {
		s.fail(fmt.Errorf("worker %d ended by itself: %w", p.Number, errors.Join(err, errUnasked)))
	}
}

var errUnasked = errors.New("nobody had asked it to")

func (s *Supervisor) signal() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// await waits until done, which is called with the lock held, returns true.
func (s *Supervisor) await(ctx context.Context, what string, limit time.Duration, done func() bool) error {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		s.mu.Lock()
		ok := done()
		s.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-s.changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-timer.C:
			return fmt.Errorf("gave up waiting for %s after %v", what, limit)
		}
	}
}

// AwaitSettled waits until the given number of orders is settled.
func (s *Supervisor) AwaitSettled(ctx context.Context, orders int, limit time.Duration) error {
	return s.await(ctx, "the workers to make progress", limit, func() bool { return len(s.totals.settled) >= orders })
}

// Pick returns a random worker other than the first spared ones. It waits up to limit for one that is
// consuming, and then takes any.
func (s *Supervisor) Pick(ctx context.Context, random *rand.Rand, spared int, limit time.Duration) (*Process, error) {
	var all, atWork []*Process
	err := s.await(ctx, "a worker to be at work", limit, func() bool {
		all = nil
		atWork = nil
		for _, p := range s.processes {
			if p.stopping || p.Number <= spared {
				continue
			}
			all = append(all, p)
			if p.streams > 0 {
				atWork = append(atWork, p)
			}
		}
		return len(atWork) > 0
	})
	switch {
	case len(atWork) > 0:
		all = atWork
	case ctx.Err() != nil || len(all) == 0:
		return nil, err
	}
	return all[random.IntN(len(all))], nil
}

// AwaitAtWork waits until a worker other than the first spared ones is consuming.
func (s *Supervisor) AwaitAtWork(ctx context.Context, spared int, limit time.Duration) error {
	return s.await(ctx, "a worker to be at work", limit, func() bool {
		return slices.ContainsFunc(s.processes, func(p *Process) bool { return p.Number > spared && !p.stopping && p.streams > 0 })
	})
}

// SignalSpared sends a signal to the first spared workers, which must survive it.
func (s *Supervisor) SignalSpared(spared int, signal syscall.Signal) {
	for _, p := range s.running() {
		if p.Number <= spared {
			_ = p.cmd.Process.Signal(signal) // an error means that it has ended, which recordExit reports
		}
	}
}

// Replace ends a worker with SIGKILL, and starts another.
func (s *Supervisor) Replace(ctx context.Context, p *Process) error {
	p.kill()
	if err := s.Start(1); err != nil {
		return err
	}
	return p.awaitEnd(ctx)
}

// KillAll kills all workers and waits for them.
func (s *Supervisor) KillAll(ctx context.Context) error {
	var errs []error
	for _, p := range s.running() {
		p.kill()
		errs = append(errs, p.awaitEnd(ctx))
	}
	return errors.Join(errs...)
}

// stopLimit exceeds the sum of a worker's shutdown timeouts.
const stopLimit = 30 * time.Second

// stop ends all workers with SIGTERM, and returns how many there were. Each must
// exit with 0.
func (s *Supervisor) stop(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, stopLimit)
	defer cancel()
	members := s.running()
	for _, p := range members {
		p.end(syscall.SIGTERM)
	}
	for _, p := range members {
		if err := p.awaitEnd(ctx); err != nil {
			return 0, err
		}
		if p.err != nil {
			return 0, fmt.Errorf("worker %d did not stop cleanly at SIGTERM: %w", p.Number, p.err)
		}
	}
	return len(members), nil
}

func (s *Supervisor) running() []*Process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.processes)
}

// idle reports whether all workers have started and have no unsettled deliveries.
func (s *Supervisor) idle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.processes {
		if !p.running || p.open > 0 {
			return false
		}
	}
	return true
}
