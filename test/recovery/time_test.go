//go:build unix && recovery

package recovery

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

const (
	latency     = 4 * time.Millisecond
	load        = 0.6
	faultLength = 3 * time.Second
)

// TestRecoveryTime keeps up a steady load, and requires the backlog to return to its old level within
// three times the length of a fault plus the retry delay.
func TestRecoveryTime(t *testing.T) {
	for _, o := range configurations() { // in turn, so that each has the capacity that it has measured
		t.Run(o.String(), func(t *testing.T) { testRecoveryTime(t, o) })
	}
}

func testRecoveryTime(t *testing.T, o options) {
	s := newService(t, o, latency)
	s.startWorker()
	capacity := s.measureCapacity()
	rate := load * capacity
	t.Logf("capacity %.0f messages a second", capacity)
	stop := s.startLoad(rate)
	defer stop()

	// The level includes the messages that are being processed, and those of two steps of the load.
	level := int(2 * rate * tick.Seconds())
	peak := 0
	poll.Within(2*time.Second, func() bool {
		peak = max(peak, s.backlog())
		return false
	})
	level += peak
	require.Less(t, level, int(rate), "the worker does not keep up without a fault")

	for _, f := range faults {
		before := s.costSoFar()
		f.inject(s, func() { syncutil.Sleep(t.Context(), faultLength) })
		ended := time.Now()
		highest := s.backlog()
		limit := 3*ended.Sub(before.began) + retryDelay
		recovered := poll.Within(limit, func() bool { return s.backlog() <= level })
		require.True(t, recovered, "%s: the backlog was %d before and %d after the fault, and is %d after %v", f.name, level, highest, s.backlog(), limit)
		t.Logf("%-16s backlog %5d, recovered in %4.1f of %4.1f s; %s",
			f.name, highest, time.Since(ended).Seconds(), limit.Seconds(), s.checkCost(f.name, before))
	}
	stop()
	s.audit()
}

// measureCapacity returns the rate at which the worker drains a backlog that lasts at least two seconds.
func (s *service) measureCapacity() float64 {
	s.send(50)
	s.awaitDrained()
	for n := 200; ; n *= 2 {
		began := time.Now()
		s.send(n)
		s.awaitDrained()
		if took := time.Since(began); took > 2*time.Second {
			return float64(n) / took.Seconds()
		}
	}
}

// startLoad publishes rate payments a second until stop is called.
func (s *service) startLoad(rate float64) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		began := time.Now()
		for sent := 0; syncutil.Sleep(ctx, tick); {
			due := int(time.Since(began).Seconds() * rate)
			s.send(due - sent)
			sent = due
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}
