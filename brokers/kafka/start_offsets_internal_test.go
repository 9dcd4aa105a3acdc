package kafka

import (
	"fmt"
	"testing"

	"github.com/ackafter/ackafter/brokers/internal/commitmeta"
	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
)

// Commit metadata identifies the partitions that were added later.
func TestResolveOffsetsDetectsAddedPartitions(t *testing.T) {
	t.Parallel()
	none := storedOffset{at: -1, epoch: -1}
	mine := func(n int) storedOffset {
		return storedOffset{at: 5, epoch: 2, metadata: commitmeta.Metadata{TopicID: testID.String(), Partitions: n}.Encode()}
	}
	foreign := storedOffset{at: 5, epoch: 0, metadata: "by another client"}
	other := storedOffset{at: 5, epoch: 2, metadata: commitmeta.Metadata{TopicID: wire.TopicID{9}.String(), Partitions: 1}.Encode()}
	for _, c := range []struct {
		name  string
		all   []storedOffset
		added string // which of them
		mark  int
		epoch int32 // of the first
	}{
		{"nothing", []storedOffset{none, none}, "[]", 2, -1},
		{"one has not come to it", []storedOffset{mine(2), none}, "[]", 2, 2},
		{"one is new", []storedOffset{mine(1), none}, "[1]", 1, 2},
		{"one was new", []storedOffset{mine(2), mine(1), none}, "[1 2]", 1, 2},
		{"another client's", []storedOffset{foreign, none}, "[0 1]", 0, -1},
		{"another topic's", []storedOffset{other, none}, "[]", 2, 2},
		{"it has grown since it was looked at", []storedOffset{none, none, none}, "[2]", 2, -1},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			all := map[int]storedOffset{}
			for i, s := range c.all {
				all[i] = s
			}
			offsets := resolveOffsets(wire.Topic{Name: "t", ID: testID, Partitions: 2}, all)
			added := []int{}
			for i := range c.all {
				o := offsets[i]
				if o.added {
					added = append(added, i)
				}
				if o.id != testID || o.metadata != (commitmeta.Metadata{TopicID: testID.String(), Partitions: c.mark}) || (o.staleTopicID != "") != (c.all[i] == other) {
					t.Errorf("partition %d: %+v", i, o)
				}
			}
			if got := fmt.Sprint(added); got != c.added || offsets[0].epoch != c.epoch {
				t.Errorf("new are %s, want %s; the epoch is %d, want %d", got, c.added, offsets[0].epoch, c.epoch)
			}
		})
	}
}

// Offsets in a compaction gap have no epoch.
func TestEpochs(t *testing.T) {
	t.Parallel()
	e := epochs{{9, 9, 1}}
	for _, b := range []wire.Batch{{Base: 10, Last: 14, LeaderEpoch: 1}, {Base: 15, Last: 19, LeaderEpoch: 2}, {Base: 30, Last: 34, LeaderEpoch: 2}, {Base: 35, Last: 39, LeaderEpoch: 2}} {
		e = e.add(&b)
	}
	for at, want := range map[int64]int32{8: -1, 9: 1, 14: 1, 15: 2, 19: 2, 20: -1, 29: -1, 30: 2, 39: 2, 40: -1} {
		if got := e.of(at); got != want {
			t.Errorf("the epoch of %d is %d, want %d", at, got, want)
		}
	}
	if e = e.from(35); len(e) != 1 || e.of(35) != 2 {
		t.Errorf("left are %v", e)
	}
}
