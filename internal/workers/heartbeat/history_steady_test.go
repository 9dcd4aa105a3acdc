package heartbeat

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Guarantee: B15.
func TestEachChangeOfTheAssignmentRestartsTheSteadyTime(t *testing.T) {
	t.Parallel()
	var h history
	now := time.Now()
	s := Sample{State: "running"}
	for name, change := range map[string]func(){
		"state":         func() { s.State = "paused" },
		"streams":       func() { s.Streams = []string{"orders/1"} },
		"stream count":  func() { s.StreamCount = 40 },
		"consumers":     func() { s.Consumers = 2 },
		"own consumers": func() { s.OwnConsumers = 1 },
	} {
		change()
		require.Zero(t, h.add(now, s).SteadySeconds, name)
		now = now.Add(time.Minute)
		s.Handled++
		require.EqualValues(t, 60, h.add(now, s).SteadySeconds, name)
	}
}
