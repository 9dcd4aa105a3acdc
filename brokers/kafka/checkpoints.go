package kafka

import (
	"context"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
	"github.com/ackafter/ackafter/internal/checkpoint"
	"github.com/ackafter/ackafter/internal/syncutil"
)

// This file connects the source to package checkpoint, which implements consumer.Config.Rewind.

// openCheckpoints sets p.checkpoints, given the committed offset. It may wait for an operator.
func (p *partitionReader) openCheckpoints(ctx context.Context, committed offset) error {
	if p.keeper == nil || p.checkpoints != nil {
		return nil
	}
	a := checkpoint.Assignment{
		Partition:   checkpoint.Partition{Group: p.client.config.Group, Topic: p.topic, TopicID: p.idText, Number: p.partition},
		Committed:   committed.at,
		Mark:        committed.mark,
		Drained:     committed.drained,
		FirstOffset: p.firstOffset,
		EndOffset:   func(ctx context.Context) (int64, error) { return p.listOffset(ctx, kafka.LastOffset) },
	}
	if committed.staleTopicID != "" {
		a.Committed = -1
	}
	var err error
	p.checkpoints, err = p.keeper.Start(ctx, a)
	return err
}

// beginAtCheckpoint begins the stream at the committed offset, or at the checkpoint if that is
// behind, and returns that offset.
func (p *partitionReader) beginAtCheckpoint(o offset) int64 {
	if at := p.checkpoints.Offset(); at != o.at {
		o = offset{at: at, epoch: -1}
	}
	p.epoch = o.epoch
	p.begin(o, -1) // the offset may be new, or lack its mark
	syncutil.Signal(p.commitSoon)
	return o.at
}

// firstOffset implements checkpoint.Assignment.FirstOffset.
func (p *partitionReader) firstOffset(ctx context.Context, t time.Time) (int64, error) {
	if t.IsZero() {
		return p.listOffset(ctx, kafka.FirstOffset)
	}
	return p.listOffset(ctx, t.UnixMilli())
}

func (p *partitionReader) listOffset(ctx context.Context, which int64) (int64, error) {
	leader, err := p.client.leader(ctx, p.topic, p.partition, wire.Fresh)
	if err != nil {
		return -1, err
	}
	ctx, cancel := context.WithTimeout(ctx, p.client.config.RequestTimeout)
	defer cancel()
	return p.client.wire.ListOffset(ctx, leader, p.topic, p.partition, which, p.client.isolation())
}

// saveCheckpoints stores the offsets in due as checkpoints, and adds the marks to their metadata.
func (c *committer) saveCheckpoints(ctx context.Context, due map[*stream]offset) error {
	if c.keeper == nil {
		return nil
	}
	offsets := make(map[*checkpoint.Tracker]int64, len(due))
	for s, o := range due {
		offsets[s.checkpoints] = o.at
	}
	marks, err := c.keeper.Save(ctx, offsets)
	if err != nil {
		return err
	}
	for s, o := range due {
		o.metadata.Mark = marks[s.checkpoints]
		due[s] = o
	}
	return nil
}
