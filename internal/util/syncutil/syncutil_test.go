package syncutil

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSignalsCoalesce(t *testing.T) {
	c := make(chan struct{}, 1)
	Signal(c)
	Signal(c)
	require.Len(t, c, 1)
}

func TestGracePeriodBeginsWhenTheParentIsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		parent, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		ctx, stop := WithGracePeriod(parent, time.Second)
		defer stop()
		require.True(t, Sleep(ctx, time.Minute))
		require.False(t, Closed(ctx.Done()))
		require.False(t, Sleep(ctx, time.Hour))
		require.Equal(t, time.Minute+time.Second, time.Since(start))
	})
}
