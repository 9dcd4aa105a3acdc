package poll_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func TestWithin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		require.True(t, poll.Within(time.Minute, func() bool { return time.Since(began) > time.Second }))
		require.Less(t, time.Since(began), 2*time.Second)

		require.False(t, poll.Within(time.Minute, func() bool { return false }))
		require.Greater(t, time.Since(began), time.Minute)

		checks := 0
		require.True(t, poll.Within(time.Minute, func() bool {
			time.Sleep(time.Hour)
			checks++
			return checks == 2
		}), "a slow check is followed by another")
	})
}
