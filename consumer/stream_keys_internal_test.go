package consumer

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestStoreIntervalFollowsTheDatabase(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name      string
		claimTime time.Duration
		stored    int
		want      time.Duration
	}{
		{"a fast database", time.Millisecond, 1, 50 * time.Millisecond},
		{"a distant database", 12 * time.Millisecond, 1, 300 * time.Millisecond},
		{"a claim that waited for a lock", time.Minute, 1, 500 * time.Millisecond},
		{"a turn that filled a batch", 12 * time.Millisecond, defaultMaxBatch, 50 * time.Millisecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			keys := &waitingKeys{keepOrder: true}
			behind := batchFailure{failure: Failure{Message: &Message{Key: []byte("a")}, Reason: ReasonBehind}}
			keys.onStored(slices.Repeat(batchFailures{behind}, c.stored))

			now := time.Now()
			require.Equal(t, c.want, keys.untilStoreTurn(now, c.claimTime))
			require.Equal(t, c.want/2, keys.untilStoreTurn(now.Add(c.want/2), time.Second), "a later key joins the turn")
			require.Equal(t, 500*time.Millisecond, keys.untilStoreTurn(now.Add(c.want), time.Second), "the next turn starts anew")
		})
	}
}
