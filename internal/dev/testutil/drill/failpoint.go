package drill

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/ackafter/ackafter/consumer"
)

// failpoint wraps a worker's source to report deliveries and settlements to the parent. Once armed, it
// blocks in Ack. The runner calls Ack only after a successful commit, so a kill then lands between commit
// and acknowledgement.
type failpoint struct {
	consumer.Source
	parent    *parentPipe
	messageID consumer.IDFunc
	armed     atomic.Bool
}

// Unwrap lets the runner find the optional interfaces of the source.
func (f *failpoint) Unwrap() consumer.Source { return f.Source }

// Check forwards to the wrapped source.
func (f *failpoint) Check(ctx context.Context, p consumer.Plan) error {
	if c, ok := f.Source.(consumer.Checker); ok {
		return c.Check(ctx, p)
	}
	return nil
}

// Run wraps each stream.
func (f *failpoint) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	f.parent.report(lineRunning)
	return f.Source.Run(ctx, func(ctx context.Context, s consumer.Stream) error {
		f.parent.report(lineServing)
		wrapped := &failpointStream{Stream: s, failpoint: f, open: make(map[string]int)}
		defer func() { f.parent.report(lineEnded, wrapped.left()...) }()
		return serve(ctx, wrapped)
	})
}

type failpointStream struct {
	consumer.Stream
	*failpoint

	mu   sync.Mutex
	open map[string]int // delivered and not settled, by id
}

func (s *failpointStream) Next(ctx context.Context, n int) ([]*consumer.Message, error) {
	ms, err := s.Stream.Next(ctx, n)
	if len(ms) > 0 {
		s.parent.report(lineDelivered, s.count(ms, 1)...)
	}
	return ms, err
}

func (s *failpointStream) Ack(ctx context.Context, ms ...*consumer.Message) error {
	if s.armed.Load() {
		s.parent.report(lineHeld, s.ids(ms)...)
		<-ctx.Done() // SIGKILL comes first
		return ctx.Err()
	}
	// Report first: an acknowledged message is not redelivered, so a kill could otherwise hide it.
	s.parent.report(lineSettled, s.count(ms, -1)...)
	return s.Stream.Ack(ctx, ms...)
}

// count adds n to each message's count of unsettled deliveries, and returns the IDs.
func (s *failpointStream) count(ms []*consumer.Message, n int) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	ids := s.ids(ms)
	for _, id := range ids {
		s.open[id] += n
	}
	return ids
}

// left returns the IDs of unsettled deliveries.
func (s *failpointStream) left() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var ids []string
	for id, n := range s.open {
		ids = append(ids, slices.Repeat([]string{id}, max(n, 0))...)
	}
	return ids
}

func (s *failpointStream) ids(ms []*consumer.Message) []string {
	ids := make([]string, len(ms))
	for i, m := range ms {
		id, err := s.messageID(m)
		if err != nil || strings.ContainsAny(id, " \n") {
			id = "unidentified" // counted here, and rejected by the runner
		}
		ids[i] = id
	}
	return ids
}
