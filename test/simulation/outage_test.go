package simulation

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

// One key is stored before the outage begins. Storing its later messages shows nothing about the provider.
//
// Guarantee: I7.
func TestTotalOutagePausesTheCalls(t *testing.T) {
	simulate(t, func(w *world) {
		w.cfg.Workers = 4
		p := w.start()
		w.behave(always(errBug))
		w.publish("blocked")
		time.Sleep(10 * time.Second)

		var calls atomic.Int64
		w.behave(func(int, *consumer.Message) error {
			calls.Add(1)
			return errUnavailable
		})
		for i := range 150 {
			w.publish(fmt.Sprint("order", i))
		}
		w.flow(2*time.Minute, 6*time.Second, "blocked")
		require.Equal(w.t, consumer.Paused, p.Health().State)
		require.Less(w.t, calls.Load(), int64(130), "50 messages, and then a probe every few seconds")
		require.Empty(w.t, w.log.with("consumer resumed"))
		w.behave(nil)
		w.retry("true")
	})
}

// The messages behind it could otherwise fill the broker's window, and hide all that can succeed.
func TestQuietKeyWaitsInTheTable(t *testing.T) {
	simulate(t, func(w *world) {
		p := w.start()
		w.behave(always(errUnavailable))
		w.flow(3*time.Second, time.Second, "tenant")
		time.Sleep(40 * time.Second)
		require.Equal(w.t, 3, w.count("failed_messages"))
		require.True(w.t, p.Health().OK())
		w.behave(nil)
	})
}

func TestExtraAttemptRepeatsThePreviousNumber(t *testing.T) {
	simulate(t, func(w *world) {
		var mu sync.Mutex
		var numbers []int
		w.behave(func(_ int, m *consumer.Message) error {
			mu.Lock()
			defer mu.Unlock()
			numbers = append(numbers, m.Attempt)
			return errFailed
		})
		w.start()
		w.publish("k")
		time.Sleep(10 * time.Minute)
		w.behave(nil)
		mu.Lock()
		defer mu.Unlock()
		require.Greater(w.t, len(numbers), 8, "it has had extra attempts")
		require.Equal(w.t, []int{1, 2, 3, 4}, slices.Compact(numbers), "attempt 5 is due after 11 minutes")
	})
}

func TestDelayStartsWhenTheAttemptEnds(t *testing.T) {
	simulate(t, func(w *world) {
		w.cfg.Attempts = 1
		w.cfg.RetryLater = []time.Duration{time.Second, 10 * time.Second}
		var ended, waited atomic.Int64
		w.behave(func(_ int, m *consumer.Message) error {
			if m.Attempt == 3 {
				waited.Store(time.Now().UnixNano() - ended.Load())
				return nil
			}
			time.Sleep(8 * time.Second)
			ended.Store(time.Now().UnixNano())
			return errFailed
		})
		w.start()
		w.publish("k")
		time.Sleep(40 * time.Second)
		require.GreaterOrEqual(w.t, time.Duration(waited.Load()), 9*time.Second)
	})
}
