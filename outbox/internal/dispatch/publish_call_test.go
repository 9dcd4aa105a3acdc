package dispatch

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
)

// The retry of a failed event could overtake the unsent one before it.
func TestEventBehindAnUnsentOneDoesNotFail(t *testing.T) {
	t.Parallel()
	all := newTargets(Config{Logger: slog.New(slog.DiscardHandler)})
	p, err := all.acquire(brokers.Target{})
	require.NoError(t, err)
	c := call{
		entries: []*entry{{lane: 1}, {lane: 1}},
		permits: map[string]*permit{"": p},
		results: []error{brokers.ErrBackPressure, errors.New("rejected")},
	}
	require.NoError(t, c.finish(all, retrySchedule{delays: []time.Duration{time.Minute}}))
	require.Equal(t, deferred, c.entries[1].state)
}
