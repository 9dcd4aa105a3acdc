package startup_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/app/startup"
)

func TestOnlyConcurrentChecksOfAnAppAreShared(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		checks := func(ctx context.Context, keys ...string) int {
			var runs atomic.Int32
			var parts sync.WaitGroup
			for _, key := range keys {
				parts.Go(func() {
					result, err := startup.Share(ctx, key, func() (string, error) {
						runs.Add(1)
						time.Sleep(time.Second)
						return key, assert.AnError
					})
					assert.Equal(t, key, result)
					assert.ErrorIs(t, err, assert.AnError)
				})
			}
			parts.Wait()
			return int(runs.Load())
		}
		app := startup.NewContext(t.Context())
		require.Equal(t, 2, checks(app, "a", "a", "b", "a"))
		require.Equal(t, 1, checks(app, "a"), "an earlier result was kept")
		require.Equal(t, 2, checks(t.Context(), "a", "a"))
	})
}
