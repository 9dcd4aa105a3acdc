package consumer

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/ackafter/ackafter/consumer/internal/inflight"
	"github.com/ackafter/ackafter/internal/brokerlink"
	"github.com/ackafter/ackafter/internal/util/unwrap"
)

// sharedWait records when the workers of one stream wait for what all streams share: a txPermit, or a token of
// Config.RateLimit. It is safe for concurrent use.
type sharedWait struct {
	workers atomic.Int64
	ended   atomic.Int64 // of the latest wait, in Unix nanoseconds
}

func (w *sharedWait) begin() { w.workers.Add(1) }

func (w *sharedWait) end() {
	w.ended.Store(time.Now().UnixNano())
	w.workers.Add(-1)
}

// latest returns the last time at which a worker waited.
func (w *sharedWait) latest() time.Time {
	if w.workers.Load() > 0 {
		return time.Now()
	}
	return time.Unix(0, w.ended.Load())
}

// maxExcusedFailures keeps a stream that only fails from hiding its stall behind its waits for a turn.
const maxExcusedFailures = 2

// excusedUntil returns the time until which s has only waited for its turn behind streams that advanced. The time
// before that does not count toward a stall. It is zero if s keeps failing. It ends when the oldest running call
// began, so that a call that hangs is reported.
func (m *monitor) excusedUntil(s *streamState) time.Time {
	if s.failuresInARow() > maxExcusedFailures {
		return time.Time{}
	}
	limits := []time.Time{s.waits.latest(), m.streams.advanced()}
	for _, calls := range []*inflight.Set[Message]{m.handlers, m.callbacks} {
		if oldest, ok := calls.Oldest(); ok {
			limits = append(limits, oldest.Started)
		}
	}
	return slices.MinFunc(limits, time.Time.Compare)
}

// oldestExcusedUntil is excusedUntil for the oldest message of s, which is not excused once it has failed.
// A Kafka source cannot commit beyond that message, even if later ones are settled.
func (m *monitor) oldestExcusedUntil(s *streamState) time.Time {
	if !s.oldestIsUntried() {
		return time.Time{}
	}
	return m.excusedUntil(s)
}

// shareExcuses lets the source of s exclude the same waits from its own check for stalls.
func (m *monitor) shareExcuses(s *streamState) {
	if source, ok := unwrap.Find[brokerlink.StallWatcher](s.source); ok {
		source.ExcuseWaits(func() time.Time { return m.oldestExcusedUntil(s) })
	}
}
