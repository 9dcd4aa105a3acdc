package kafka

import (
	"github.com/ackafter/ackafter/brokers/internal/commitmeta"
	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
)

// offset is a committed offset, or one to commit.
type offset struct {
	at           int64               // negative when there is none
	epoch        int32               // leader epoch of the message before it, or -1
	id           wire.TopicID        // of the current topic; zero if the brokers have no topic IDs
	metadata     commitmeta.Metadata // of the current topic
	staleTopicID string              // set if the offset was committed for another topic with this name
	mark         string              // of the committed offset; see package checkpoint
	drained      bool                // of the committed offset; see commitmeta.Metadata
	added        bool                // the partition was added after the group began to read the topic
}

// epochs maps offsets to leader epochs. The epoch is committed with an offset, so that the
// partition's next owner can detect log truncation.
type epochs []span

// span is a range of offsets with one leader epoch.
type span struct {
	first, last int64
	epoch       int32
}

// add adds the offsets of a batch. Gaps that compaction left have no epoch.
func (e epochs) add(b *wire.Batch) epochs {
	if b.Err != nil {
		return e
	}
	if n := len(e); n > 0 && e[n-1].epoch == b.LeaderEpoch && e[n-1].last+1 >= b.Base {
		e[n-1].last = max(e[n-1].last, b.Last)
		return e
	}
	return append(e, span{b.Base, b.Last, b.LeaderEpoch})
}

// from drops the spans that end below an offset.
func (e epochs) from(offset int64) epochs {
	for len(e) > 0 && e[0].last < offset {
		e = e[1:]
	}
	return e
}

// of returns the epoch of an offset, or -1 when it is not known.
func (e epochs) of(offset int64) int32 {
	for _, s := range e {
		if s.first <= offset && offset <= s.last {
			return s.epoch
		}
	}
	return -1
}
