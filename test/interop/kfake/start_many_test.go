package kfake

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers/kafka"
)

// Each partition has as many old messages as its number, so the answer for another partition would show.
func TestNewGroupAsksForAllOffsetsTogether(t *testing.T) {
	simulateEach(t, func(t *testing.T, with client) {
		c := newWideCluster(t, 1)
		eachPartition(func(p int) {
			for range p {
				assert.NoError(t, c.publish(t.Context(), "t", p, "old"))
			}
		})
		var requests atomic.Int32
		c.ControlKey(int16(kmsg.ListOffsets), func(kmsg.Request) (kmsg.Response, error, bool) {
			requests.Add(1)
			c.SleepControl(func() { time.Sleep(roundTrip) })
			return nil, nil, false
		})
		config := c.seeded("t").Defaults()
		config.Start = kafka.StartLast
		w := with.start(t, config)
		time.Sleep(30 * roundTrip)
		eachPartition(func(p int) { assert.NoError(t, c.publish(t.Context(), "t", p, "new")) })
		for _, d := range w.Take(widePartitions) {
			require.Equal(t, "new", string(d.Body))
		}
		require.LessOrEqual(t, requests.Load(), int32(6))
	})
}
