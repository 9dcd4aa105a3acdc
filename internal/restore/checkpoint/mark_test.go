package checkpoint

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Marks are stored in Kafka, so neither their format nor the hash of their owner may change.
func TestStoredFormOfAMark(t *testing.T) {
	t.Parallel()
	owner := ownerOf("billing", Partition{Group: "shop", Topic: "payments", TopicID: "ignored", Number: 3})
	m := mark{offset: 42, series: series{id: 1700000000000000, first: 7, initial: true}, owner: owner}
	require.Equal(t, "42,1700000000000000,7,true,02c70569", m.String())

	parsed, ok := parseMark(m.String())
	require.True(t, ok)
	require.Equal(t, m, parsed)
}

var invalidMarks = []string{
	"", "42", "42,1,7,true", "42,1,7,true,0000000a,more", "42,1,7,true,0000000a ", "+42,1,7,true,0000000a", "42,1,7,T,0000000a",
	"42,0,7,true,0000000a", "42,1,43,true,0000000a", "42,1,-1,true,0000000a", "99999999999999999999,1,7,true,0000000a",
}

func TestInvalidMarksAreRejected(t *testing.T) {
	t.Parallel()
	for _, text := range invalidMarks {
		_, ok := parseMark(text)
		require.False(t, ok, text)
	}
}

// Any Kafka client can write the metadata. A mark that is accepted must not rewind to a negative
// offset, or skip forward.
func FuzzParseMark(f *testing.F) {
	f.Add("42,1700000000000000,7,true,0000000a")
	for _, text := range invalidMarks {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		m, ok := parseMark(text)
		if !ok {
			return
		}
		require.Equal(t, text, m.String())
		require.False(t, strings.ContainsAny(text, " \n"), "spaces separate the fields of the metadata")
		require.Positive(t, m.series.id)
		require.GreaterOrEqual(t, m.series.first, int64(0))
		require.LessOrEqual(t, m.series.first, m.offset)
	})
}
