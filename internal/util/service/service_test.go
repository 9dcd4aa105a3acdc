package service

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLifecycleOnlyMovesForward(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLifecycle("starting", "running", "stopped")
		time.Sleep(time.Second)
		l.Enter("stopped", nil)
		entered := time.Now()
		time.Sleep(time.Second)
		l.Enter("stopped", io.EOF)
		l.Enter("running", nil)
		state, since, reason := l.State()
		require.Equal(t, []any{"stopped", entered, "EOF"}, []any{state, since, reason})
	})
}

func TestDrainCancelsAndThenAbandons(t *testing.T) {
	for _, c := range []struct {
		work, took         time.Duration
		canceled, finished bool
	}{{1, 1, false, true}, {12, 12, true, true}, {99, 15, true, false}} {
		synctest.Test(t, func(t *testing.T) {
			start, done, canceled := time.Now(), make(chan struct{}), false
			defer time.AfterFunc(c.work, func() { close(done) }).Stop()
			require.Equal(t, c.finished, Drain(done, func() { canceled = true }, 10, 5))
			require.Equal(t, c.canceled, canceled)
			require.Equal(t, c.took, time.Since(start))
		})
	}
}
