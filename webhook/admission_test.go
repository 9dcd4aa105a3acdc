package webhook

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWaitingBodiesShareTheirExemption(t *testing.T) {
	t.Parallel()
	const maxBufferedBytes = 1 << 20
	var a admission
	var used atomic.Int64
	bytes := make([]byte, smallBody)
	newBody := func() *bodyBuffer { return &bodyBuffer{bytes: bytes, used: &used, limit: maxBufferedBytes} }

	waiting := make([]*bodyBuffer, (maxExemptBytes+maxBufferedBytes)/smallBody)
	for i := range waiting {
		waiting[i] = newBody()
		require.NoError(t, a.enter(waiting[i]))
	}
	excess := newBody()
	require.ErrorIs(t, a.enter(excess), errBusy)

	excess.release()
	for _, body := range waiting {
		a.leave(body)
		body.release()
	}
	require.Zero(t, used.Load())
	require.Zero(t, a.exemptBytes)
	require.Zero(t, a.requests)
}
