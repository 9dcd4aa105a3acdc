package franz

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// demand is how many messages the runner waits for in one partition. A partition submits no more than that, so that
// its other records stay in the buffer, where the memory limit counts them.
type demand struct {
	messages atomic.Int64
	changed  chan struct{} // wakes partition.feed
}

// demands connects each partition with the runner's calls of its stream. The zero value is ready to use.
type demands struct {
	mu     sync.Mutex
	byName map[string]*demand
}

// of returns the demand of a stream. It outlives an assignment, which has at most one stream per name at a time.
func (ds *demands) of(name string) *demand {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if ds.byName == nil {
		ds.byName = map[string]*demand{}
	}
	if ds.byName[name] == nil {
		ds.byName[name] = &demand{changed: make(chan struct{}, 1)}
	}
	return ds.byName[name]
}

// demandingStream records the calls of Next.
type demandingStream struct {
	consumer.Stream
	demand *demand
}

func (s demandingStream) Next(ctx context.Context, limit int) ([]*consumer.Message, error) {
	s.demand.messages.Store(int64(max(limit, 1)))
	syncutil.Signal(s.demand.changed)
	return s.Stream.Next(ctx, limit)
}
