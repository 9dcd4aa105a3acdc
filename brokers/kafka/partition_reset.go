package kafka

import (
	"context"
	"fmt"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/internal/syncutil"
)

// startOffset returns the first offset to fetch. If the group has no committed offset, it commits
// the chosen one immediately. Otherwise a restart could choose a later one and skip messages.
func (p *partitionReader) startOffset(ctx context.Context) (int64, error) {
	o, err := p.starts.get(ctx, p.topic, p.partition)
	if err != nil {
		return -1, err
	}
	p.setTopicMetadata(o.id, o.metadata)
	if err := p.openCheckpoints(ctx, o); err != nil {
		return -1, err
	}
	again := p.starts.history.wasRecreated(p.topic)
	switch {
	case o.at >= 0 && o.staleTopicID == "" && p.checkpoints != nil:
		return p.beginAtCheckpoint(o), nil
	case o.at >= 0 && o.staleTopicID == "":
		p.epoch = o.epoch
		p.begin(o, o.at)
		return o.at, nil
	case o.staleTopicID != "" && !again:
		return p.handleTopicMismatch(ctx, o)
	}
	first, last, err := p.client.offsetRange(ctx, p.topic, p.partition)
	if err != nil {
		return -1, err
	}
	to := first
	switch {
	case again:
		p.tracker.logRecreated(p.name, o.at, first)
	case p.client.config.Start == StartLast && !o.added:
		to = p.starts.history.rememberEnd(p.name, o.id, -1, last)
	}
	return to, p.resetOffset(ctx, to)
}

// resetOffset moves the stream to a new offset and commits that offset.
func (p *partitionReader) resetOffset(ctx context.Context, to int64) error {
	p.epoch = -1
	p.commits.betweenCommits(func() {
		p.checkpoints.Restart(to)
		p.begin(offset{at: to, epoch: -1}, -1)
	})
	err := p.commits.flush(ctx)
	if err != nil {
		syncutil.Signal(p.commitSoon) // partitions whose commit failed do not request another; see requestCommit
	}
	if p.hasCommitted(to) {
		return nil
	}
	return err
}

// handleOutOfRange returns where to continue after the broker rejected offset as out of range.
func (p *partitionReader) handleOutOfRange(ctx context.Context, offset int64) (int64, error) {
	first, last, err := p.client.offsetRange(ctx, p.topic, p.partition)
	if err != nil {
		return offset, err
	}
	if offset >= first && !p.outOfRangeConfirmed() {
		return offset, kafka.OffsetOutOfRange
	}
	switch settled := p.settledUpTo(offset); {
	case !settled && offset < first:
		// Retention may have deleted the buffered messages too, so settle them first.
		return offset, kafka.OffsetOutOfRange
	case !settled:
		// Rejoin, so that the policy is applied to the committed offset.
		return offset, &fatalError{errPositionLost}
	}
	holds := fmt.Sprintf("but the log holds %d to %d: ", first, last)
	switch {
	case offset < first:
		return p.applyOutOfRangePolicy(ctx, offset, first, first, last, holds+"its retention has deleted messages that were not read")
	case offset > last:
		return p.applyOutOfRangePolicy(ctx, offset, first, first, last, holds+"the topic was deleted and created again, or a broker has lost messages")
	case p.epoch >= 0: // the broker does not know this epoch
		return p.applyOutOfRangePolicy(ctx, offset, offset, first, last, "but the log does not contain its leader epoch: "+truncated)
	}
	return offset, kafka.OffsetOutOfRange // probably in range by now, so retry
}

// leaderChangeTime is how long brokers may disagree about the leader of a partition.
const leaderChangeTime = 2 * time.Second

// outOfRangeConfirmed reports whether the offset has been out of range for longer than
// leaderChangeTime. A single response may come from a stale leader.
func (p *partitionReader) outOfRangeConfirmed() bool {
	if p.outOfRangeSince.IsZero() {
		p.outOfRangeSince = time.Now()
	}
	return time.Since(p.outOfRangeSince) > leaderChangeTime
}

// handleDivergence returns where to continue after the broker, by comparing leader epochs, found
// that its log matches what was read only up to the offset at.
func (p *partitionReader) handleDivergence(ctx context.Context, offset, at int64) (int64, error) {
	switch {
	case at >= offset:
		p.epoch = -1 // the logs are equal up to our offset
		return offset, nil
	case p.replica >= 0:
		return offset, p.fetchFailed(ctx, fmt.Errorf("its log differs from offset %d on", at))
	case !p.settledUpTo(offset):
		return offset, &fatalError{errPositionLost}
	}
	first, last, err := p.client.offsetRange(ctx, p.topic, p.partition)
	if err != nil {
		return offset, err
	}
	return p.applyOutOfRangePolicy(ctx, offset, max(at, first), first, last, fmt.Sprintf("but the log diverges at %d: %s", at, truncated))
}

const truncated = "a broker has lost messages, and others may have been written in their place (unclean leader election?)"

// handleTopicMismatch handles an offset that was committed for another topic with the same name.
func (p *partitionReader) handleTopicMismatch(ctx context.Context, o offset) (int64, error) {
	first, last, err := p.client.offsetRange(ctx, p.topic, p.partition)
	if err != nil {
		return -1, err
	}
	return p.applyOutOfRangePolicy(ctx, o.at, first, first, last, fmt.Sprintf("but for a topic with the id %s, and this one has the id %s: "+
		"the topic was deleted and created again, or the offset was copied from another cluster "+
		"(to use it as it is: kafka-consumer-groups --reset-offsets --to-current)", o.staleTopicID, o.id))
}

// applyOutOfRangePolicy applies Config.OutOfRange to an unusable committed offset. OutOfRangeFirst
// continues at oldest; first and last are the bounds of the log.
func (p *partitionReader) applyOutOfRangePolicy(ctx context.Context, offset, oldest, first, last int64, why string) (int64, error) {
	to := oldest
	c := p.client.config
	switch c.OutOfRange {
	case OutOfRangeFail:
		return offset, &fatalError{fmt.Errorf("kafka: %s: %w: the group %q has committed the offset %d, %s; "+
			"set Config.OutOfRange, or set the group's offset (kafka-consumer-groups --reset-offsets)",
			p.name, ErrOffsetOutOfRange, c.Group, offset, why)}
	case OutOfRangeLast:
		to = p.starts.history.rememberEnd(p.name, p.id, offset, last)
	}
	p.tracker.logOffsetReset(p.name, offset, to, first, last, why)
	return to, p.resetOffset(ctx, to)
}
