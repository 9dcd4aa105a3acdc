package kafka

import (
	"context"
	"sync"
	"time"

	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
)

const (
	// fetchLinger is how long a request waits for the partitions that got the previous response.
	fetchLinger = 5 * time.Millisecond
	// shortPollWait replaces Config.FetchWait for partitions that missed the long poll.
	shortPollWait = 25 * time.Millisecond
)

// fetcher combines the fetches of a generation's partitions into one long poll per broker.
//
// A partition takes part only while its reader waits in fetch, so one with a full buffer blocks no
// other. If it returns during a long poll, short polls on a second connection serve it until the
// next long poll begins.
type fetcher struct {
	send    func(context.Context, wire.FetchRequest) ([]wire.FetchResult, error)
	maxWait time.Duration
	running sync.WaitGroup // ends with the context of fetch

	mu     sync.Mutex
	queues map[fetchTarget]chan *fetchCall
}

// fetchTarget is what the partitions of one request have in common.
type fetchTarget struct {
	broker int32
	rack   string
}

// logEnd is the end of a partition according to a fetch response.
type logEnd struct{ highWatermark, lastStable int64 }

// fetchCall is a reader that waits for a result.
type fetchCall struct {
	from      fetchTarget
	partition wire.FetchPartition
	known     *logEnd
	moved     func() bool
	result    chan wire.FetchResult
}

func newFetcher(send func(context.Context, wire.FetchRequest) ([]wire.FetchResult, error), maxWait time.Duration) *fetcher {
	return &fetcher{send: send, maxWait: maxWait, queues: map[fetchTarget]chan *fetchCall{}}
}

// fetch polls a partition until there is a result for its reader. An empty result counts only if
// the end of the log differs from known, which may be nil, or if moved reports that the reader needs
// another broker or offset. It is safe for concurrent use. All calls must pass the same context.
func (f *fetcher) fetch(ctx context.Context, from fetchTarget, known *logEnd, moved func() bool, p wire.FetchPartition) (*wire.FetchResult, error) {
	call := &fetchCall{from: from, partition: p, known: known, moved: moved, result: make(chan wire.FetchResult, 1)}
	select {
	case f.queue(ctx, from) <- call:
	case <-ctx.Done():
	}
	select {
	case r := <-call.result:
		return &r, r.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// queue returns the channel for the calls of a target, and starts serving it on first use.
func (f *fetcher) queue(ctx context.Context, from fetchTarget) chan<- *fetchCall {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.queues[from] == nil {
		calls := make(chan *fetchCall)
		f.queues[from] = calls
		f.running.Go(func() { f.runTarget(ctx, calls) })
	}
	return f.queues[from]
}

// poll is one fetch request.
type poll struct {
	calls   []*fetchCall
	maxWait time.Duration
	results []wire.FetchResult
	err     error
}

// runTarget schedules the polls of one broker.
func (f *fetcher) runTarget(ctx context.Context, calls <-chan *fetchCall) {
	var (
		waiting     []*fetchCall
		long, short *poll // in flight
		expected    int   // readers that got a result and have not called again
		linger      <-chan time.Time
		finished    = make(chan *poll, 2)
	)
	for {
		select {
		case call := <-calls:
			waiting = append(waiting, call)
			expected = max(0, expected-1)
		case p := <-finished:
			if p == long {
				long = nil
			} else {
				short = nil
			}
			// Brokers fill a response in the order of the request, so those that got nothing go first.
			rest := p.deliver()
			waiting = append(rest, waiting...)
			expected = expected + len(p.calls) - len(rest)
			linger = time.After(fetchLinger)
		case <-linger:
			expected = 0
		case <-ctx.Done():
			return
		}
		if len(waiting) == 0 || expected > 0 || short != nil {
			continue
		}
		p := &poll{calls: waiting, maxWait: f.maxWait}
		waiting = nil
		if long == nil {
			long = p
		} else {
			short = p
			p.maxWait = min(f.maxWait, shortPollWait)
		}
		f.running.Go(func() {
			p.results, p.err = f.send(ctx, p.request())
			finished <- p
		})
	}
}

func (p *poll) request() wire.FetchRequest {
	from := p.calls[0].from
	req := wire.FetchRequest{Broker: from.broker, Rack: from.rack, MaxWait: p.maxWait, Partitions: make([]wire.FetchPartition, len(p.calls))}
	for i, call := range p.calls {
		req.Partitions[i] = call.partition
	}
	return req
}

// deliver passes the results to their readers, and returns the calls that keep waiting.
func (p *poll) deliver() (rest []*fetchCall) {
	for i, call := range p.calls {
		switch {
		case p.err != nil:
			call.result <- wire.FetchResult{Err: p.err}
		case call.needs(&p.results[i]):
			call.result <- p.results[i]
		default:
			rest = append(rest, call)
		}
	}
	return rest
}

// needs reports whether the reader has to act on r.
func (c *fetchCall) needs(r *wire.FetchResult) bool {
	if r.Err != nil || len(r.Records) > 0 || r.DivergedAt >= 0 || r.PreferredReplica >= 0 {
		return true
	}
	return !r.Deferred && (c.known == nil || *c.known != logEnd{r.HighWatermark, r.LastStable} || c.moved())
}
