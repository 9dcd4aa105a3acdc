package brokerlink_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/brokerlink"
)

func TestSilentCallBesideAnother(t *testing.T) {
	t.Parallel()
	const step = 100 * time.Millisecond
	for name, c := range map[string]struct {
		events     int
		otherDelay time.Duration // of a confirmation that another call gets at the start
		awaitsFor  time.Duration
		stallsIn   time.Duration
	}{
		"a backlog beside a healthy queue":    {1000, time.Millisecond, 2 * time.Second, 2 * time.Second},
		"a few events beside a healthy queue": {3, time.Millisecond, 0, 2 * time.Second},
		"a distant broker":                    {3, 500 * time.Millisecond, 2 * time.Second, 2 * time.Second},
		"a busy broker":                       {3, 3 * time.Second, 6 * time.Second, 6 * time.Second},
		"after a long fault":                  {1000, time.Minute, 10 * time.Second, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var broker brokerlink.BrokerProgress
				var watch brokerlink.ProgressWatch
				require.Zero(t, watch.Waiting())
				call := broker.Begin(brokerlink.WithProgressWatch(t.Context(), &watch), c.events)
				broker.Begin(t.Context(), 1).Confirmed(time.Now().Add(-c.otherDelay))
				for elapsed := time.Duration(0); elapsed < 12*time.Second; elapsed += step {
					require.Equal(t, elapsed < c.awaitsFor, watch.Waiting() == c.events, elapsed)
					require.Equal(t, elapsed >= c.stallsIn, call.Stalled(), elapsed)
					time.Sleep(step)
				}
				call.Confirmed(time.Now())
				require.False(t, call.Stalled())
			})
		})
	}
}
