package kafka

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/ackafter/ackafter/brokers/internal/commitmeta"
	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/checkpoint"
	"github.com/ackafter/ackafter/internal/syncutil"
)

// stream implements consumer.Stream for one partition and one generation. A partitionReader fills
// its buffer, the runner calls Next and Ack, and a committer commits its watermark.
type stream struct {
	name       string // see partitionName
	topic      string
	partition  int
	window     int
	buffer     *buffer
	ended      <-chan struct{} // closed when Next must return io.EOF
	fail       func(error)     // ends the stream
	batch      *wire.Batch     // the batch that Next is reading, or nil
	idText     string          // the topic ID, set before the first batch arrives
	commitSoon chan struct{}   // requests an early commit
	// checkpoints is nil without consumer.Config.Rewind. It is set before begin.
	checkpoints *checkpoint.Tracker

	mu               sync.Mutex
	id               wire.TopicID // zero if the brokers have no topic IDs
	partitions       int          // see commitmeta.Metadata
	epochs           epochs
	begun            bool // watermark is set
	watermark        watermark
	committed        int64     // -1 forces a commit
	maybeRedelivered int       // how many of the next messages count as possibly redelivered
	endAtStart       int64     // the first high watermark, or -1; later messages are never redeliveries
	highWatermark    int64     // -1 until the first fetch response
	readable         int64     // the offset after the last message that can be read, or -1
	commitUnknown    bool      // an unanswered commit may still lower the group's offset; see committer
	commitFailed     bool      // the last commit failed
	advanced         time.Time // see PartitionHealth
	paused           bool      // Runner.Pause was called for the topic
	resumed          time.Time // when paused last became false
	openSince        time.Time // when an open transaction was first seen at readable, or zero
	closed           bool      // Ack is rejected
	recreated        bool      // the topic was recreated, so commits are disabled
	corrupt          bool      // the next message cannot be read
}

func newStream(c Config, topic string, partition, fetchBytes int) *stream {
	return &stream{
		name:             partitionName(topic, partition),
		topic:            topic,
		partition:        partition,
		window:           c.MaxUncommitted,
		maybeRedelivered: c.MaxUncommitted,
		buffer:           newBuffer(fetchBytes),
		commitSoon:       make(chan struct{}, 1),
		committed:        -1,
		endAtStart:       -1,
		highWatermark:    -1,
		readable:         -1,
	}
}

// partitionName returns "orders/3".
func partitionName(topic string, partition int) string { return topic + "/" + strconv.Itoa(partition) }

// setTopicMetadata sets the metadata for commits. Call it before begin.
func (s *stream) setTopicMetadata(id wire.TopicID, m commitmeta.Metadata) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.id = id
	s.idText = m.TopicID
	s.partitions = m.Partitions
}

// stopCommits is called when the topic was recreated: offsets of the old topic must
// not be committed for the new one.
func (s *stream) stopCommits() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recreated = true
}

// begin sets the read position and the group's committed offset.
func (s *stream) begin(at offset, committed int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watermark.restart(at.at)
	s.committed = committed
	s.begun = true
	s.advanced = time.Now()
	s.epochs = epochs{{at.at - 1, at.at - 1, at.epoch}}
}

// Name returns topic and partition, as "orders/3".
func (s *stream) Name() string { return s.name }

func (s *stream) Next(ctx context.Context, limit int) ([]*consumer.Message, error) {
	return syncutil.Next(ctx, s.ended, s.buffer.notEmpty, func() []*consumer.Message { return s.take(max(limit, 1)) })
}

// maxTakeBytes ends a call of Next early, because the runner learns the size of messages only afterward.
const maxTakeBytes = 512 << 10

// take returns up to limit buffered messages, within Config.MaxUncommitted. It does not block.
func (s *stream) take(limit int) []*consumer.Message {
	limit = min(limit, s.capacity())
	var ms []*consumer.Message
	var r wire.Record
	for bytes := 0; len(ms) < limit && bytes < maxTakeBytes && s.loadBatch(); {
		if !s.batch.Next(&r) {
			if s.batch.Err != nil {
				s.abort(s.batch.Err)
				break
			}
			s.finishBatch()
			continue
		}
		if ms == nil {
			ms = make([]*consumer.Message, 0, min(limit, s.batch.Remaining()+1))
		}
		m := s.message(&r, s.batch)
		m.Redelivered = s.deliver(r.Offset)
		ms = append(ms, m)
		bytes += len(m.Key) + len(m.Body)
		if s.batch.Remaining() == 0 {
			// Finish the batch now. Once these messages are settled, begin may reset the
			// position, which a leftover batch must not move.
			s.finishBatch()
		}
	}
	return ms
}

// finishBatch advances past the current batch, which is exhausted.
func (s *stream) finishBatch() {
	s.skipTo(s.batch.Last + 1)
	s.batch = nil
}

// skipEmptyBatches advances past buffered batches without messages, such as transaction markers.
// Left uncommitted, they would look like lost messages once retention deletes them. Call it after
// the last Next.
func (s *stream) skipEmptyBatches() {
	for s.loadBatch() && s.batch.Remaining() <= 0 && s.batch.Err == nil {
		s.finishBatch()
	}
}

// capacity returns how many more messages may be delivered. The window starts at the committed
// offset, because a crash redelivers everything from there.
func (s *stream) capacity() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requestCommit()
	return s.window - len(s.watermark.offsets)
}

func (s *stream) full() bool { return len(s.watermark.offsets) >= s.window }

// loadBatch reports whether there is a batch to read. Without a current one, it takes the next
// from the buffer, and records its leader epoch.
func (s *stream) loadBatch() bool {
	if s.batch != nil {
		return true
	}
	s.batch = s.buffer.pop()
	if s.batch == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.epochs = s.epochs.add(s.batch)
	return true
}

// deliver adds offset to the watermark, and reports whether it may be a redelivery.
func (s *stream) deliver(offset int64) (again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watermark.deliver(offset)
	again = s.maybeRedelivered > 0 && offset < s.endAtStart
	s.maybeRedelivered = max(0, s.maybeRedelivered-1)
	return again
}

// abort fails the stream at an unreadable message, but only once all earlier messages are settled.
// Otherwise every restart would fail before they finish. The last Ack wakes Next, which calls
// abort again.
func (s *stream) abort(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.corrupt = true
	if s.watermark.allSettled() {
		s.fail(unreadable(s.name, err))
	}
}

// updateLogEnd records the end of the log from a fetch response. If the stream had caught up, it was
// idle and not stalled, so the Config.StallAfter period restarts.
func (s *stream) updateLogEnd(highWatermark, readable int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readable <= s.watermark.position() {
		s.advanced = time.Now()
	}
	if s.endAtStart < 0 {
		s.endAtStart = highWatermark
	}
	if readable >= highWatermark {
		s.openSince = time.Time{}
	} else if s.openSince.IsZero() || readable != s.readable {
		s.openSince = time.Now()
	}
	s.highWatermark = highWatermark
	s.readable = readable
}

// extendLogEnd records the end of the log between fetches, unless a fetch has seen a later one.
func (s *stream) extendLogEnd(highWatermark, readable int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.highWatermark = max(s.highWatermark, highWatermark)
	if readable > s.readable {
		s.readable = readable
		s.openSince = time.Time{}
	}
}

func (s *stream) skipTo(to int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watermark.skipTo(to)
	if s.watermark.allSettled() {
		s.advanced = time.Now()
	}
}

// Ack marks messages as settled. The committer of the generation commits later, and
// only up to the first message that is not settled.
func (s *stream) Ack(ctx context.Context, ms ...*consumer.Message) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range ms {
		if r, ok := m.Raw.(*Record); !ok || r.stream != s {
			return fmt.Errorf("%w (%s)", errWrongStream, m.Position)
		}
	}
	if s.closed {
		return errEnded
	}
	for _, m := range ms {
		if s.watermark.settle(m.Raw.(*Record).Offset) {
			s.advanced = time.Now()
		}
	}
	s.requestCommit()
	if s.corrupt && s.watermark.allSettled() {
		syncutil.Signal(s.buffer.notEmpty)
	}
	return nil
}

// close makes later Ack calls fail.
func (s *stream) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
}

// pendingCommit returns the offset to commit, and whether a commit is needed.
func (s *stream) pendingCommit() (offset, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.watermark.position()
	s.epochs = s.epochs.from(at - 1)
	o := offset{at: at, epoch: s.epochs.of(at - 1), id: s.id, metadata: commitmeta.Metadata{TopicID: s.idText, Partitions: s.partitions}}
	o.metadata.Drained = s.closed && s.checkpoints != nil && s.readable >= 0 && at >= s.readable
	return o, s.begun && !s.recreated && (at > s.committed || s.commitUnknown || o.metadata.Drained)
}

// markCommitted records a successful commit, which frees space in the window.
func (s *stream) markCommitted(o offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.committed = max(s.committed, o.at)
	full := s.full()
	s.watermark.commit(o.at)
	if full && !s.full() {
		syncutil.Signal(s.buffer.notEmpty)
	}
}

// recordCommitAttempt records whether the commit of o succeeded.
func (s *stream) recordCommitAttempt(o offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.commitFailed
	s.commitFailed = s.committed < o.at
	if before && !s.commitFailed { // requests were suppressed during the failure
		s.requestCommit()
	}
}

// requestCommit requests a commit that would free half of the window, or any part of a full one.
// After a failed commit it does nothing, so that acknowledgements do not defeat the committer's
// backoff. The caller holds s.mu.
func (s *stream) requestCommit() {
	due := s.watermark.head
	if !s.commitFailed && due > 0 && (s.full() || 2*due >= s.window) {
		syncutil.Signal(s.commitSoon)
	}
}

// setCommitUnknown sets whether the latest offset must be committed repeatedly, because an
// unanswered commit could still overwrite it.
func (s *stream) setCommitUnknown(unknown bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.commitUnknown = unknown
}

// hasCommitted reports whether the group has committed offset or a later one.
func (s *stream) hasCommitted(offset int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.committed >= offset
}

// settledUpTo reports whether the stream is at offset and has no unsettled messages.
func (s *stream) settledUpTo(offset int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.watermark.position() == offset && s.watermark.allSettled()
}

// message converts a record as described at Record. The caller sets Redelivered.
func (s *stream) message(r *wire.Record, b *wire.Batch) *consumer.Message {
	d := &delivery{record: Record{
		Topic:       s.topic,
		Partition:   s.partition,
		Offset:      r.Offset,
		TopicID:     s.idText,
		LeaderEpoch: b.LeaderEpoch,
		AppendTime:  b.AppendTime(),
		stream:      s,
	}}
	var position [64]byte
	d.message = consumer.Message{
		Topic:    s.topic,
		Key:      r.Key,
		Body:     r.Value,
		Time:     r.Time,
		Position: string(strconv.AppendInt(append(append(position[:0], s.name...), '@'), r.Offset, 10)),
		Attempt:  1,
		Raw:      &d.record,
	}
	if len(r.Headers) > 0 {
		d.message.Headers = make(consumer.Headers, len(r.Headers))
	}
	for i, h := range r.Headers {
		d.message.Headers[i] = consumer.Header(h)
	}
	if _, event := d.message.Headers.Lookup(HeaderID); event {
		d.message.Type = d.message.Headers.Get(HeaderType)
	}
	return &d.message
}
