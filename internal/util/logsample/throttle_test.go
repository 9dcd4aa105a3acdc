package logsample

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestThrottleAllowsOneLinePerInterval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var warning Throttle
		require.True(t, warning.Allow(time.Minute))
		time.Sleep(time.Minute - time.Nanosecond)
		require.False(t, warning.Allow(time.Minute))
		time.Sleep(time.Nanosecond)
		require.True(t, warning.Allow(time.Minute), "a line that was not allowed starts no interval")
		require.False(t, warning.Allow(time.Minute))
	})
}

func TestEachKeyHasItsOwnThrottle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var warnings Throttles[string]
		require.True(t, warnings.Allow("a", Once))
		require.True(t, warnings.Allow("b", Once))
		time.Sleep(100 * 365 * 24 * time.Hour)
		require.False(t, warnings.Allow("a", Once))
	})
}
