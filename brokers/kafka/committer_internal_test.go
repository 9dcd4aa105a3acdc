package kafka

import (
	"errors"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/offsetcommit"

	"github.com/ackafter/ackafter/brokers/internal/offsets"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// A generation makes exactly one final commit, because each can delay the rebalance by a RequestTimeout.
func TestFinalCommitIsSentOnce(t *testing.T) {
	t.Parallel()
	stop := make(chan struct{})
	close(stop)
	for range 100 {
		tries := 0
		c := &committer{client: &client{config: Config{}.withDefaults()}, onResult: func(error) { tries++ }, commitSoon: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
		syncutil.Signal(c.commitSoon)
		c.run(time.Hour, stop)
		if tries != 1 {
			t.Fatalf("it tried %d times after the end", tries)
		}
	}
}

// Each partition of a commit succeeds or fails by itself.
func TestCommitResultsPerPartition(t *testing.T) {
	t.Parallel()
	due := map[*stream]*offsets.Commit{{name: "a/0"}: {}, {name: "a/1"}: {}, {name: "b/0"}: {}}
	topic := func(name string, codes ...kafka.Error) offsetcommit.ResponseTopic {
		r := offsetcommit.ResponseTopic{Name: name}
		for i, code := range codes {
			r.Partitions = append(r.Partitions, offsetcommit.ResponsePartition{PartitionIndex: int32(i), ErrorCode: int16(code)})
		}
		return r
	}
	for name, c := range map[string]struct {
		topics  []offsetcommit.ResponseTopic
		want    error // nil for any error when not all are done
		refused bool
		done    int
	}{
		"all":           {[]offsetcommit.ResponseTopic{topic("a", 0, 0), topic("b", 0)}, nil, false, 3},
		"one fails":     {[]offsetcommit.ResponseTopic{topic("a", 0, kafka.UnknownTopicOrPartition), topic("b", 0)}, kafka.UnknownTopicOrPartition, false, 2},
		"all fenced":    {[]offsetcommit.ResponseTopic{topic("a", kafka.IllegalGeneration, kafka.IllegalGeneration), topic("b", kafka.IllegalGeneration)}, kafka.IllegalGeneration, true, 0},
		"rather others": {[]offsetcommit.ResponseTopic{topic("a", kafka.UnknownMemberId, kafka.UnknownMemberId), topic("b", kafka.NotCoordinatorForGroup)}, kafka.NotCoordinatorForGroup, false, 0},
		"one untold":    {[]offsetcommit.ResponseTopic{topic("a", 0, 0)}, nil, false, 2},
		"none told":     {nil, nil, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			done, err := accepted(&offsetcommit.Response{Topics: c.topics}, due)
			if len(done) != c.done || (err == nil) != (c.done == 3) || c.want != nil && !errors.Is(err, c.want) || err != nil && isFenced(err) != c.refused {
				t.Errorf("%d done, %v; want %d, %v", len(done), err, c.done, c.want)
			}
		})
	}
}
