package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackafter/ackafter/internal/brokerlink"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// Reading a stream stops while this much of it waits for a shard.
const (
	maxSplitMessages = 10_000
	maxSplitBytes    = 16 << 20
)

// splitStream distributes the messages of one stream to a backlog per shard.
type splitStream struct {
	source   Stream
	queue    brokerlink.Queue
	router   shardRouter
	stopping chan struct{}
	notFull  chan struct{}
	readers  sync.WaitGroup // calls of serveShard
	backlogs map[string]*shardBacklog

	mu              sync.Mutex
	messages, bytes int // in backlogs or without a shard
}

type shardBacklog struct {
	reader    chan struct{} // a lock: a new runner waits until the previous one has drained
	notEmpty  chan struct{}
	waiting   []splitMessage // guarded by splitStream.mu
	unsettled atomic.Int64   // waiting, or held by the runner
}

type splitMessage struct {
	*Message
	seq      int
	returned bool // a runner received it and did not acknowledge it
}

func newSplitStream(source Stream, shards []string, shardOf func(*Message) (string, error), warn func(string)) *splitStream {
	s := &splitStream{source: source, stopping: make(chan struct{}), notFull: make(chan struct{}, 1), backlogs: map[string]*shardBacklog{}}
	s.router = shardRouter{shardOf: shardOf, deliver: s.enqueue, warn: warn, blockedKeys: map[string]bool{}}
	for _, shard := range shards {
		s.backlogs[shard] = &shardBacklog{reader: make(chan struct{}, 1), notEmpty: make(chan struct{}, 1)}
	}
	return s
}

// read routes messages until the stream ends.
func (s *splitStream) read(ctx context.Context) {
	defer close(s.stopping)
	var retrying sync.WaitGroup
	defer retrying.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	retrying.Go(func() { every(ctx, time.Second, func(context.Context) { s.router.retry() }) })
	for room := s.waitForRoom(ctx); room > 0; room = s.waitForRoom(ctx) {
		ms, err := s.source.Next(ctx, min(room, defaultBuffer))
		if err != nil {
			if ctx.Err() == nil && !errors.Is(err, io.EOF) {
				s.router.warn(fmt.Sprintf("stream %s lost: %v", s.source.Name(), err))
			}
			return
		}
		s.mu.Lock()
		for _, m := range ms {
			s.count(m, +1)
		}
		s.mu.Unlock()
		s.router.add(ms)
	}
}

// waitForRoom returns how many messages may be read, or zero once ctx is canceled.
func (s *splitStream) waitForRoom(ctx context.Context) int {
	for ctx.Err() == nil {
		s.mu.Lock()
		room := maxSplitMessages - s.messages
		bytes := s.bytes
		s.mu.Unlock()
		if room > 0 && bytes < maxSplitBytes {
			return room
		}
		select {
		case <-s.notFull:
		case <-ctx.Done():
		}
	}
	return 0
}

func (s *splitStream) count(m *Message, sign int) {
	s.messages += sign
	s.bytes += sign * len(m.Body)
}

func (s *splitStream) enqueue(shard string, m splitMessage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.backlogs[shard]
	b.waiting = append(b.waiting, m)
	b.unsettled.Add(1)
	syncutil.Signal(b.notEmpty)
}

func (s *splitStream) dequeue(b *shardBacklog, limit int) []splitMessage {
	s.mu.Lock()
	defer s.mu.Unlock()
	ms := slices.Clone(b.waiting[:min(limit, len(b.waiting))])
	clear(b.waiting[:len(ms)])
	b.waiting = b.waiting[len(ms):]
	for _, m := range ms {
		s.count(m.Message, -1)
	}
	syncutil.Signal(s.notFull)
	return ms
}

// requeue returns unacknowledged messages to the front of b, for the shard's next runner.
func (s *splitStream) requeue(b *shardBacklog, ms []splitMessage) {
	slices.SortFunc(ms, func(x, y splitMessage) int { return cmp.Compare(x.seq, y.seq) })
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range ms {
		ms[i].returned = true
		s.count(ms[i].Message, +1)
	}
	b.waiting = append(ms, b.waiting...)
}

// serveShard passes a shard's messages to serve until the stream ends or ctx is canceled.
func (s *splitStream) serveShard(ctx context.Context, shard string, serve func(context.Context, Stream) error) (err error) {
	b := s.backlogs[shard]
	select {
	case b.reader <- struct{}{}:
		defer func() { <-b.reader }()
	case <-ctx.Done():
		return nil
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watching.Go(func() {
		select {
		case <-s.stopping:
			cancel()
		case <-ctx.Done():
		}
	})
	for err == nil && ctx.Err() == nil {
		serving, end := context.WithCancel(ctx)
		view := &shardStream{split: s, backlog: b, shard: shard, stopping: serving.Done(), originals: map[*Message]splitMessage{}}
		err = serve(brokerlink.WithQueue(serving, s.queue), view.withReleaser())
		end()
		s.requeue(b, view.close())
	}
	return err
}
