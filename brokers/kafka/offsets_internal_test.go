package kafka

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
	"github.com/ackafter/ackafter/internal/testutil/committest"
)

func TestCommitMetadataVectors(t *testing.T) {
	t.Parallel()
	for _, v := range committest.MetadataVectors() {
		id, m := parseCommitMetadata(v.Text)
		require.Equal(t, v.TopicID, id, v.Text)
		require.Equal(t, v.Partitions, m.partitions, v.Text)
		require.Equal(t, v.Mark, m.mark, v.Text)
		require.Equal(t, v.Drained, m.drained, v.Text)
		if id != "" {
			m.id = wire.TopicID{15: 1}
		}
		require.Equal(t, v.Canonical, m.String() == v.Text, v.Text)
	}
}
