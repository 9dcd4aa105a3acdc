package webhook

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/sequence"
	"github.com/ackafter/ackafter/internal/restore/replay"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

const (
	// releaseTimeout limits the attempt to release a lease. If that fails, the lease expires.
	releaseTimeout = 3 * time.Second
	// linger is the minimum time between fetches. It lets deliveries accumulate into batches.
	linger = 2 * time.Millisecond
)

// lease is a period of exclusive access to a queue. It moves deliveries from the table to a stream.
type lease struct {
	*Endpoint

	owner       string
	stream      *stream
	redelivered int64 // the highest seq fetched under earlier leases
	renewed     time.Time
	lost        error
	outOfOrder  error // why fetching is suspended, or nil

	keyed         bool // a delivery with a key has been fetched
	backlog       bool // the last fetch did not reach the end of the queue
	nextLookAhead time.Time
}

// serve runs the callback on a new stream, renews the lease until it returns, and then releases it.
func (l *lease) serve(ctx context.Context, serve func(context.Context, consumer.Stream) error) (err error) {
	live, stop := context.WithCancel(ctx)
	defer stop()
	l.stream = newStream(l.cfg, l.keyOf, int(l.perKey.Load()), live.Done(), l.wake)
	serving, served := context.WithCancel(context.WithoutCancel(ctx))
	work, cancel := syncutil.WithGracePeriod(serving, l.releaseWithin)
	defer cancel()
	var server sync.WaitGroup
	server.Go(func() {
		defer served()
		err = serve(replay.WithStoredSource(live), l.stream)
	})
	l.lost = l.pollLoop(work, serving.Done())
	if l.lost != nil {
		l.report(ctx, l.lost)
	}
	acked := l.stream.end()
	stop()
	server.Wait()
	_ = l.queue.settle(work, l.owner, acked, 0, 0) // on failure, the rows are redelivered
	return err
}

// pollLoop calls fetchAndAck until done is closed or an error ends the lease.
func (l *lease) pollLoop(ctx context.Context, done <-chan struct{}) error {
	poll := time.NewTicker(l.cfg.Poll)
	defer poll.Stop()
	for {
		began := time.Now()
		if err := l.fetchAndAck(ctx); err != nil {
			return err
		}
		time.Sleep(linger - time.Since(began))
		select {
		case <-done:
			return nil
		case <-l.wake:
		case <-poll.C:
		}
	}
}

// fetchAndAck refills the stream and deletes acknowledged rows. It records the fetch before any
// handler runs, so that a delivery that crashes the process is marked Redelivered next time.
func (l *lease) fetchAndAck(ctx context.Context) error {
	ctx, cancel := context.WithDeadline(ctx, l.renewed.Add(l.cfg.Lease))
	defer cancel()
	rows, err := l.fetch(ctx)
	if err != nil {
		return err
	}
	var last int64
	for _, r := range rows {
		r.Redelivered = r.seq <= l.redelivered
		last = r.seq
	}
	acked := l.stream.acknowledged()
	if now := time.Now(); len(rows) > 0 || len(acked) > 0 || now.Sub(l.renewed) > l.cfg.Lease/4 {
		if err := l.queue.settle(ctx, l.owner, acked, last, l.cfg.Lease); err != nil {
			return err
		}
		l.renewed = now
	}
	l.report(ctx, l.outOfOrder)
	l.stream.update(rows, len(acked))
	return nil
}

// fetch returns the next deliveries, or none while a faulty sequence would reorder those of a key.
func (l *lease) fetch(ctx context.Context) (rows []*row, err error) {
	if l.outOfOrder == nil {
		rows, err = l.fetchFairly(ctx)
		if err != nil || !slices.ContainsFunc(rows, (*row).hasKey) {
			return rows, err
		}
	}
	if err = l.order.Check(ctx, l.queue.pool); errors.Is(err, sequence.ErrOutOfOrder) {
		l.outOfOrder = err
		return nil, nil
	}
	l.outOfOrder = nil
	return rows, err
}

// fetchFairly returns the oldest deliveries. While there is a backlog, it periodically looks ahead
// for other keys instead, and reserves a quarter of the stream's capacity for them.
func (l *lease) fetchFairly(ctx context.Context) ([]*row, error) {
	held, maxRows, maxBytes := l.stream.capacity()
	began := time.Now()
	mayHideKeys := l.keyed && l.backlog
	canLookAhead := maxRows > 0 && began.After(l.nextLookAhead)
	if mayHideKeys && canLookAhead {
		rows, err := l.queue.lookAhead(ctx, l.owner, held, (maxRows+1)/2, (maxBytes+1)/2, l.stream.keys())
		l.nextLookAhead = began.Add(max(l.cfg.Poll/2, 10*time.Since(began))) // it scans the backlog
		syncutil.Signal(l.wake)
		return rows, err
	}
	if l.keyed {
		maxRows = max(maxRows-l.cfg.Prefetch/4, 0)
		maxBytes = maxBytes - l.cfg.MaxBufferedBytes/4
	}
	rows, err := l.queue.fetch(ctx, l.owner, held, maxRows, maxBytes)
	if err == nil && !l.keyed && slices.ContainsFunc(rows, (*row).hasKey) {
		l.keyed = true
		syncutil.Signal(l.wake)
		return l.fetchFairly(ctx) // again, with the reserve
	}
	for _, r := range rows {
		maxBytes -= int64(len(r.Body))
	}
	l.backlog = len(rows) == maxRows || maxBytes <= 0
	return rows, err
}
