package sharedpoll_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/util/sharedpoll"
)

func TestEachPartGetsTheResultOfItsOwnQuery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := sharedpoll.Enable(t.Context())
		var sends atomic.Int64
		echo := func(queries []int) ([]int, error) {
			sends.Add(1)
			return queries, nil
		}
		var parts sync.WaitGroup
		for query := range 10 {
			parts.Go(func() {
				result, withOthers, err := sharedpoll.Send(ctx, query%2, query, echo)
				assert.NoError(t, err)
				assert.True(t, withOthers)
				assert.Equal(t, query, result)
			})
		}
		parts.Wait()
		require.EqualValues(t, 2, sends.Load(), "one for each key")
	})
}

func TestCanceledPartDoesNotWaitForAnother(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := sharedpoll.Enable(t.Context())
		slow := func(queries []int) ([]int, error) {
			time.Sleep(time.Minute)
			return queries, nil
		}
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() { _, _, _ = sharedpoll.Send(ctx, "", 1, slow) })
		synctest.Wait()
		limited, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, _, err := sharedpoll.Send(limited, "", 2, slow)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestLaterPartTicksWithTheFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := sharedpoll.Enable(t.Context())
		began := time.Now()
		first := sharedpoll.Join(ctx, "kind")
		require.False(t, first.IsShared())
		time.Sleep(300 * time.Millisecond)
		require.Equal(t, began.Add(time.Second), sharedpoll.Join(ctx, "kind").Next(time.Now(), time.Second))
		require.True(t, first.IsShared())
		require.False(t, sharedpoll.Join(ctx, "other").IsShared())
		require.False(t, sharedpoll.Join(t.Context(), "kind").IsShared())
	})
}
