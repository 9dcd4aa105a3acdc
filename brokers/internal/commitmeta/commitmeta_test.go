package commitmeta

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// These vectors are the stored format. Add to them, and never change one.
func TestStoredFormat(t *testing.T) {
	t.Parallel()
	const id = "AAAAAAAAAAAAAAAAAAAAAQ"
	const mark = "1842,1767225600000000,0,true,9f3a21bc"
	require.Equal(t, id, FormatTopicID([16]byte{15: 1}))
	require.Empty(t, FormatTopicID([16]byte{}))

	for _, v := range []struct {
		text      string
		want      Metadata
		canonical bool // a source writes exactly this text
	}{
		{"", Metadata{}, true},
		{"ackafter topic-id=" + id, Metadata{TopicID: id}, true},
		{"ackafter partitions=3", Metadata{Partitions: 3}, true},
		{"ackafter topic-id=" + id + " partitions=3", Metadata{TopicID: id, Partitions: 3}, true},
		{"ackafter topic-id=" + id + " partitions=3 checkpoint=" + mark, Metadata{TopicID: id, Partitions: 3, Mark: mark}, true},
		{"ackafter checkpoint=" + mark, Metadata{Mark: mark}, true},
		{"ackafter checkpoint=" + mark + " drained", Metadata{Mark: mark, Drained: true}, true},
		{" ackafter  future=1 partitions=3 flag", Metadata{Partitions: 3}, false},
		{"ackafter partitions=-1 topic-id checkpoint", Metadata{}, false},
		{"ackafter partitions=three", Metadata{}, false},
		{"member-1 topic-id=" + id + " checkpoint=" + mark, Metadata{}, false},
	} {
		require.Equal(t, v.want, Parse(v.text), v.text)
		require.Equal(t, v.canonical, v.want.Encode() == v.text, v.text)
	}
}

// Any metadata can be parsed, and ours round-trips.
func FuzzCommitMetadata(f *testing.F) {
	f.Add("ackafter topic-id=AQIDBAUGBwgJCgsMDQ4PEA partitions=3", []byte("0123456789abcdef"), 3)
	f.Add("ackafter partitions=-1 topic-id", []byte{}, 0)
	f.Add("member-1", []byte{1}, -1)
	f.Fuzz(func(t *testing.T, text string, idBytes []byte, partitions int) {
		parsed := Parse(text)
		require.GreaterOrEqual(t, parsed.Partitions, 0)
		require.Equal(t, parsed, Parse(parsed.Encode()))

		var id [16]byte
		copy(id[:], idBytes)
		own := Metadata{TopicID: FormatTopicID(id), Partitions: max(partitions, 0)}
		require.Equal(t, own, Parse(own.Encode()))
	})
}
