package offsets

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRememberedEndAppliesOnlyToItsTopicAndReset(t *testing.T) {
	t.Parallel()
	var h History
	require.Equal(t, Unknown.End, h.RememberEnd("t/0", "original", -1, Unknown.End))
	require.EqualValues(t, 10, h.RememberEnd("t/0", "original", -1, 10))
	require.EqualValues(t, 10, h.RememberEnd("t/0", "original", -1, 20), "a repeat")
	require.EqualValues(t, 10, h.RememberEnd("t/0", "original", -1, Unknown.End), "the partition is offline")
	require.EqualValues(t, 3, h.RememberEnd("t/0", "mirror", -1, 3), "another topic ID")
	require.EqualValues(t, 30, h.RememberEnd("t/0", "mirror", 5, 30), "another reset")
}
