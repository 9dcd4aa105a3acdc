package franz

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/committest"
)

func FuzzCommitMetadata(f *testing.F) {
	for _, seed := range []string{"", "member-1", "ackafter topic-id=x partitions=3", "ackafter partitions=-1 topic-id"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		m := parseCommitMetadata(text)
		require.Equal(t, m, parseCommitMetadata(m.encode()))
	})
}

func TestCommitMetadataVectors(t *testing.T) {
	t.Parallel()
	for _, v := range committest.MetadataVectors() {
		m := parseCommitMetadata(v.Text)
		require.Equal(t, commitMetadata{topicID: v.TopicID, partitions: v.Partitions, mark: v.Mark, drained: v.Drained}, m, v.Text)
		require.Equal(t, v.Canonical, m.encode() == v.Text, v.Text)
	}
}
