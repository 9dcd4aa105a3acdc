package heartbeat

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The chart adds up the workers' own lag, but takes only the greatest shared one.
func TestPrefetchedMessagesAreAWorkersOwnLag(t *testing.T) {
	t.Parallel()
	var h history
	start := time.Now()
	h.accumulate(point{at: start}, point{at: start.Add(time.Minute), lag: &Lag{Messages: 140, Shared: true, Own: 20}})
	require.Equal(t, Activity{PartitionLagSeconds: 20 * 60, QueueLag: 120}, h.activity)
}
