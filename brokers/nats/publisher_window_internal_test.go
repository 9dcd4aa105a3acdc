package nats

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
)

func TestSendWindowLeavesTimeForTheLastConfirmation(t *testing.T) {
	t.Parallel()
	for timeout, open := range map[time.Duration]time.Duration{30 * time.Second: 25 * time.Second, 4 * time.Second: 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			window := newSendWindow(ctx, make(chan struct{}, sharedSlots))
			confirm := func() error { return nil }
			time.Sleep(open)
			require.NoError(t, window.do(confirm))
			time.Sleep(time.Millisecond)
			require.ErrorIs(t, window.do(confirm), brokers.ErrNotSent)
		})
	}
}
