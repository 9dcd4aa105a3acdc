package consumer

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/ackafter/ackafter/internal/brokerlink"
	"github.com/ackafter/ackafter/internal/util/syncutil"
	"github.com/ackafter/ackafter/internal/util/unwrap"
)

// shardStream is the part of a splitStream that one runner sees. It returns copies, because the
// runner overwrites a message's ID, and the shard's next runner needs the original if the message
// is not acknowledged.
type shardStream struct {
	split    *splitStream
	backlog  *shardBacklog
	shard    string
	stopping <-chan struct{} // closed when the real stream ends or the shard's runner stops serving it

	mu sync.Mutex
	// originals maps each copy that the runner holds to the message of the real stream, which
	// accepts only its own pointers in Ack and Release. It is nil after close.
	originals map[*Message]splitMessage
}

func (s *shardStream) Name() string { return s.split.source.Name() + shardSuffix(s.shard) }

// RefuseKey implements brokerlink.KeyRefuser.
func (s *shardStream) RefuseKey() bool {
	refuser, ok := unwrap.Find[brokerlink.KeyRefuser](s.split.source)
	return ok && refuser.RefuseKey()
}

// NearLimit implements limitWatcher.
func (s *shardStream) NearLimit(m *Message) bool {
	watcher, ok := unwrap.Find[limitWatcher](s.split.source)
	return ok && watcher.NearLimit(m)
}

func shardSuffix(shard string) string { return " (shard " + shard + ")" }

func (s *shardStream) Next(ctx context.Context, limit int) ([]*Message, error) {
	return syncutil.Next(ctx, s.stopping, s.backlog.notEmpty, func() []*Message { return s.take(limit) })
}

// take returns copies of up to limit messages of the backlog, without waiting.
func (s *shardStream) take(limit int) []*Message {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.originals == nil {
		return nil
	}
	originals := s.split.dequeue(s.backlog, limit)
	ms := make([]*Message, len(originals))
	for i, original := range originals {
		m := *original.Message
		m.Redelivered = m.Redelivered || original.returned
		ms[i] = &m
		s.originals[&m] = original
	}
	return ms
}

func (s *shardStream) Ack(ctx context.Context, ms ...*Message) error {
	return s.forward(ctx, s.split.source.Ack, ms)
}

// forward passes the originals of ms to settle, the real stream's Ack or Release, and forgets them.
// It forgets them even if settle fails, because the real stream accepts each message only once.
func (s *shardStream) forward(ctx context.Context, settle func(context.Context, ...*Message) error, ms []*Message) error {
	originals := make([]*Message, 0, len(ms))
	s.mu.Lock()
	for _, m := range ms {
		if original, ok := s.originals[m]; ok {
			originals = append(originals, original.Message)
			delete(s.originals, m)
		}
	}
	s.mu.Unlock()
	if len(originals) == 0 && len(ms) > 0 {
		return errors.New("the shard's stream has ended, or does not hold the message")
	}
	s.backlog.unsettled.Add(-int64(len(originals)))
	return settle(ctx, originals...)
}

// close ends the stream. It returns the messages that were neither acknowledged nor released, which
// the caller must requeue for the shard's next runner.
func (s *shardStream) close() []splitMessage {
	s.mu.Lock()
	defer s.mu.Unlock()
	left := slices.Collect(maps.Values(s.originals))
	s.originals = nil
	return left
}

// unrouted lists the messages for which Split's route has found no shard. The runner finds this method
// by a type assertion, and reports them in Health.Unstored.
func (s *shardStream) unrouted() []Unstored { return s.split.router.oldest() }

// withReleaser returns s, as a Releaser if the real stream is one. The runner detects a Releaser by a
// type assertion, so shardStream itself must not have a Release method.
func (s *shardStream) withReleaser() Stream {
	if r, ok := s.split.source.(Releaser); ok {
		return releasingShardStream{s, r}
	}
	return s
}

type releasingShardStream struct {
	*shardStream
	releaser Releaser
}

func (s releasingShardStream) Release(ctx context.Context, ms ...*Message) error {
	return s.forward(ctx, s.releaser.Release, ms)
}
