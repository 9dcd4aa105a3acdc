package wire

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestOlderLeaderEpochIsIgnored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewClient(nil, Dialer{}, time.Second)
		load := func(id byte, leader, epoch int32) int32 {
			c.leaders.set(Topic{Name: "t", ID: TopicID{id}}, []kmsg.MetadataResponseTopicPartition{{Leader: leader, LeaderEpoch: epoch}})
			leader, _ = c.KnownLeader("t", 0)
			return leader
		}
		require.EqualValues(t, 1, load(1, 1, 5))
		require.EqualValues(t, 2, load(1, 2, 6))
		require.EqualValues(t, 2, load(1, 1, 5))
		time.Sleep(Cached)
		require.EqualValues(t, 1, load(1, 1, 5), "no broker confirms the higher epoch")
		require.EqualValues(t, 3, load(2, 3, 0), "the topic was recreated")
	})
}

// A new producer ID after a failed request would let the broker store a resent batch twice.
func TestOriginIgnoresMetadataWithoutATopicID(t *testing.T) {
	t.Parallel()
	c := NewClient(nil, Dialer{}, time.Second)
	load := func(id TopicID, err error) Origin {
		c.leaders.set(Topic{Name: "t", ID: id, Err: err}, []kmsg.MetadataResponseTopicPartition{{}})
		return c.Origin("t")
	}
	origin := load(TopicID{1}, nil)
	require.Equal(t, origin, load(TopicID{}, io.EOF))
	require.Equal(t, origin, load(TopicID{}, nil))
	require.NotEqual(t, origin, load(TopicID{2}, nil))
}
