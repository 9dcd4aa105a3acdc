package dispatch

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
)

func TestPausedTargetGetsOneProbeAndThenFailsFast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newTargets(Config{Logger: slog.New(slog.DiscardHandler)})
		target := brokers.Target{Name: "https://example.invalid/secret", Concurrency: 4}
		acquire := func() *permit {
			p, err := all.acquire(target)
			require.NoError(t, err)
			return p
		}
		end := func(p *permit, refusal error) {
			p.refusal, p.responded = refusal, refusal == nil
			all.release(p, 0)
		}
		earlier := acquire()
		end(acquire(), consumer.RetryAfter(1000*time.Hour, brokers.ErrTargetDown))
		end(earlier, nil)
		time.Sleep(maxRequestedPause - time.Second)
		require.Nil(t, acquire())
		h := consumer.Health{State: consumer.Running}
		all.describe(&h)
		require.True(t, h.OK())
		require.Equal(t, "example.invalid", h.Streams[0].Name)

		time.Sleep(2 * time.Second)
		probe := acquire()
		require.Nil(t, acquire())
		end(probe, brokers.ErrTargetDown)
		_, err := all.acquire(target)
		require.ErrorIs(t, err, brokers.ErrTargetDown)

		time.Sleep(maxPause)
		end(acquire(), nil)
		require.False(t, acquire().probe)
	})
}
