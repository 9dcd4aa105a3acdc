package franz

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/brokers/internal/commitmeta"
	"github.com/ackafter/ackafter/internal/checkpoint"
)

// This file connects the source to package checkpoint, which implements consumer.Config.Rewind.

// applyCheckpoints returns starts after comparing them with their checkpoints. It may wait for an
// operator. The partitions are compared concurrently, so that one confirmation can cover them all.
func (r *startResolver) applyCheckpoints(ctx context.Context, client *kgo.Client,
	starts map[partitionID]start, commits map[string]map[int32]storedCommit) (map[partitionID]start, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var mu sync.Mutex
	var failure error
	compared := make(map[partitionID]start, len(starts))
	var comparing sync.WaitGroup
	for id, s := range starts {
		comparing.Go(func() {
			s, err := r.applyCheckpoint(ctx, client, id, s, commits[id.topic])
			mu.Lock()
			defer mu.Unlock()
			compared[id] = s
			failure = cmp.Or(failure, err)
			if err != nil {
				cancel()
			}
		})
	}
	comparing.Wait()
	if failure != nil {
		closeCheckpoints(compared)
		return nil, failure
	}
	return compared, nil
}

func (r *startResolver) applyCheckpoint(ctx context.Context, client *kgo.Client, id partitionID, s start, commits map[int32]storedCommit) (start, error) {
	a := checkpoint.Assignment{
		Partition: checkpoint.Partition{Group: r.settings.group, Topic: id.topic, TopicID: s.TopicID, Number: int(id.number)},
		Committed: -1,
		FirstOffset: func(ctx context.Context, t time.Time) (int64, error) {
			if t.IsZero() {
				return listOffset(ctx, client, r.settings.isolation, id, timestampStart)
			}
			return listOffset(ctx, client, r.settings.isolation, id, t.UnixMilli())
		},
		EndOffset: func(ctx context.Context) (int64, error) {
			return listOffset(ctx, client, r.settings.isolation, id, timestampEnd)
		},
	}
	if stored, ok := commits[id.number]; ok && sameTopic(stored.Metadata, s.Metadata) {
		a.Committed = stored.offset
		a.Mark = stored.Mark
		a.Drained = stored.Drained
	}
	var err error
	s.checkpoints, err = r.keeper.Start(ctx, a)
	switch {
	case err != nil:
		return s, err
	case a.Committed >= 0:
		if at := s.checkpoints.Offset(); at != s.offset.EpochOffset().Offset {
			s.offset = kgo.NewOffset().At(at).WithEpoch(-1)
		}
		s.commit = true
		s.drainedBefore = a.Drained && s.checkpoints.Offset() == a.Committed
	case s.commit:
		s.checkpoints.Restart(s.offset.EpochOffset().Offset)
	default:
		s.unplaced = true
	}
	return s, nil
}

func listOffset(ctx context.Context, client *kgo.Client, isolation int8, id partitionID, timestamp int64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	offset, ok := listOffsets(ctx, client, isolation, timestamp, []partitionID{id})[id]
	if !ok {
		return -1, fmt.Errorf("the leader of %s does not report its offsets", id)
	}
	return offset, nil
}

func closeCheckpoints(starts map[partitionID]start) {
	for _, s := range starts {
		s.checkpoints.Close()
	}
}

// saveCheckpoints stores the offsets in due as checkpoints, unless keeper is nil. It returns the
// metadata to commit with each.
func saveCheckpoints(ctx context.Context, keeper *checkpoint.Keeper, due map[*partition]pendingCommit) (map[partitionID]commitmeta.Metadata, error) {
	var marks map[*checkpoint.Tracker]string
	if keeper != nil {
		offsets := make(map[*checkpoint.Tracker]int64, len(due))
		for p, m := range due {
			offsets[p.start.checkpoints] = m.offset.Offset
		}
		var err error
		marks, err = keeper.Save(ctx, offsets)
		if err != nil {
			return nil, err
		}
	}
	metadata := make(map[partitionID]commitmeta.Metadata, len(due))
	for p := range due {
		m := p.start.Metadata
		m.Mark = marks[p.start.checkpoints]
		m.Drained = due[p].drained
		metadata[p.partitionID] = m
	}
	return metadata, nil
}
