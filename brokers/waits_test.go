package brokers

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

func TestWaits(t *testing.T) {
	t.Parallel()
	w := NewWaits(consumer.Backoff{Min: 100 * time.Millisecond, Max: time.Second})
	grow := func() {
		for _, limit := range []time.Duration{100, 200, 400, 800, 1000, 1000} {
			limit *= time.Millisecond
			d := w.Next()
			require.LessOrEqual(t, d, limit)
			require.GreaterOrEqual(t, d, limit/2)
		}
	}
	grow()
	w.Lasted(999 * time.Millisecond)
	require.GreaterOrEqual(t, w.Next(), 500*time.Millisecond, "it ended at once")
	w.Lasted(time.Second)
	grow()
	require.GreaterOrEqual(t, NewWaits(consumer.Backoff{}).Next(), 50*time.Millisecond, "zero is no busy loop")
}

func TestWaitEndsAfterItsDelayOrWithItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := NewWaits(consumer.Backoff{Min: time.Minute, Max: time.Minute})
		start := time.Now()
		w.Wait(t.Context())
		require.WithinRange(t, time.Now(), start.Add(30*time.Second), start.Add(time.Minute))

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start = time.Now()
		w.Wait(ctx)
		require.Equal(t, time.Second, time.Since(start))
	})
}
