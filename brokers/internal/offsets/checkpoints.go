package offsets

import (
	"context"
	"time"

	"github.com/ackafter/ackafter/brokers/internal/commitmeta"
	"github.com/ackafter/ackafter/brokers/internal/window"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
)

// ListFunc returns the result of a ListOffsets request for one partition. timestamp is in Unix milliseconds, or is a
// value of [Unknown].
type ListFunc func(ctx context.Context, timestamp int64) (int64, error)

// OpenCheckpoints compares the commit of p with its checkpoint, and may wait for an operator. It returns nil if keeper is
// nil, as it is without rewinds.
func OpenCheckpoints(ctx context.Context, keeper *checkpoint.Keeper, p commitmeta.Partition, list ListFunc) (*checkpoint.Tracker, error) {
	if keeper == nil {
		return nil, nil
	}
	a := checkpoint.Assignment{
		Partition: partitionOf(p),
		Committed: -1,
		FirstOffset: func(ctx context.Context, t time.Time) (int64, error) {
			if t.IsZero() {
				return list(ctx, Unknown.First)
			}
			return list(ctx, t.UnixMilli())
		},
		EndOffset: func(ctx context.Context) (int64, error) { return list(ctx, Unknown.End) },
	}
	if stored := p.Commit; p.Resumes() {
		a.Committed = stored.Offset
		a.Mark = stored.Mark
		a.Drained = stored.Drained
		a.Stopped = stored.Stopped
		a.Reached = stored.Reached
		a.StatesUntried = stored.StatesUntried
		a.Untried = stored.Untried
	}
	return keeper.Start(ctx, a)
}

func partitionOf(p commitmeta.Partition) checkpoint.Partition {
	return checkpoint.Partition{Group: p.Group, Topic: p.Topic, TopicID: p.Metadata.TopicID, Number: p.Number}
}

// Phase says whether more messages of a partition can run on this worker.
type Phase int

const (
	// Running means that they can.
	Running Phase = iota
	// Stopped means that the worker has stopped reading before the end of the log.
	Stopped
	// Drained means that it has stopped at the end.
	Drained
)

// Commits creates the commits of one assigned partition. The zero value is ready. It is not safe for concurrent use.
type Commits struct {
	saved *Commit // the latest checkpoint, or nil
}

// Commit is what a source has to commit for a partition.
type Commit struct {
	window.Mark
	Metadata commitmeta.Metadata

	series  *Commits
	tracker *checkpoint.Tracker
}

// Next returns the commit of a position. A partition that has checkpoints and has stopped states how far its messages have run.
func (c *Commits) Next(at window.Mark, metadata commitmeta.Metadata, t *checkpoint.Tracker, phase Phase) *Commit {
	switch {
	case t == nil || phase == Running:
	case phase == Drained:
		metadata.Drained = true
	default:
		metadata.SetReach(t)
	}
	return &Commit{Mark: at, Metadata: metadata, series: c, tracker: t}
}

// SaveCheckpoints stores the offsets in due as checkpoints, and adds the marks to their metadata. If that fails, due keeps
// only the partitions that have stopped, which state their reach with their previous checkpoints. keeper may be nil.
func SaveCheckpoints[Partition comparable](ctx context.Context, keeper *checkpoint.Keeper, due map[Partition]*Commit) error {
	if keeper == nil {
		return nil
	}
	offsets := make(map[*checkpoint.Tracker]int64, len(due))
	for _, c := range due {
		offsets[c.tracker] = c.Offset
	}
	marks, err := keeper.Save(ctx, offsets)
	for partition, c := range due {
		switch saved := c.series.saved; {
		case err == nil:
			c.Metadata.Mark = marks[c.tracker]
			c.series.saved = c
		case c.Metadata.Final() && saved != nil:
			c.Mark = saved.Mark
			c.Metadata.Mark = saved.Metadata.Mark
			c.Metadata.SetReach(c.tracker)
		default:
			delete(due, partition)
		}
	}
	return err
}
