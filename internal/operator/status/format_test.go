package status

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/workers/heartbeat"
)

func TestDelayDuringAPause(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		subscriber Subscriber
		want       string
	}{
		"not paused":          {Subscriber{}, "0s"},
		"paused":              {Subscriber{Pauses: []heartbeat.Pause{{}}}, "-"},
		"one topic is paused": {Subscriber{Pauses: []heartbeat.Pause{{Topic: "refunds"}}}, "0s"},
		"the age is known":    {Subscriber{Pauses: []heartbeat.Pause{{}}, DelaySeconds: 30}, "30s"},
	} {
		c.subscriber.Running = 1
		c.subscriber.Workers = []Worker{{Presence: Alive}}
		require.Equal(t, c.want, c.subscriber.Figures().Delay, name)
	}
}
