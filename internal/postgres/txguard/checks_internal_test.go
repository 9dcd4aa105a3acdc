package txguard

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/poll"
)

// The check may be waiting for a row of the handler that asks.
func TestFailedCheckDoesNotWaitForARunningCheck(t *testing.T) {
	t.Parallel()
	var g guard
	g.mu.Lock() // as trySendChecks does
	defer g.mu.Unlock()
	result := make(chan error, 1)
	go func() { result <- g.failedCheck() }()
	poll.Until(t, "failedCheck returns", func() bool { return len(result) > 0 })
	require.NoError(t, <-result)
}
