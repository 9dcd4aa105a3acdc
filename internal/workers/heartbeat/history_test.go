package heartbeat

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// replay adds one sample per Interval, and returns the last report.
func replay(samples ...Sample) (last Report) {
	var h history
	start := time.Now()
	for i, s := range samples {
		last = h.add(start.Add(time.Duration(i)*Interval), s)
	}
	return last
}

func TestHandlerStaysHungAcrossItsTimeouts(t *testing.T) {
	t.Parallel()
	running := func(seconds float64) Sample { return Sample{Longest: &Call{Seconds: seconds, TimeoutSeconds: 30}} }
	require.Nil(t, replay(running(19)).Hung)
	require.NotNil(t, replay(running(29), Sample{Retrying: 1}, running(1)).Hung)
	require.Nil(t, replay(running(29), Sample{}).Hung, "the message was set aside")

	recovered := running(1)
	recovered.Handled = 1
	require.Nil(t, replay(running(29), recovered).Hung)
}

func TestOnlyASustainedChangeOfTheLagIsATrend(t *testing.T) {
	t.Parallel()
	growth := func(lags ...int64) float64 {
		var samples []Sample
		for _, lag := range lags {
			samples = append(samples, Sample{Lag: &Lag{Messages: lag}})
		}
		return replay(samples...).LagGrowth
	}
	require.InDelta(t, 50, growth(100, 200, 300, 400, 500, 600, 700, 800, 900, 1000, 1100, 1200), 0.1)
	require.Zero(t, growth(0, 100, 200, 300), "too short")
	require.Negative(t, growth(0, 3000, 6000, 9000, 8900, 8800, 8700, 8600, 8500, 8400, 8300, 8200, 8100), "a burst")
}

// Once a bad deployment has blocked every key, only duplicates are still settled.
func TestDuplicatesDoNotHideFailures(t *testing.T) {
	t.Parallel()
	samples := []Sample{{}}
	for duplicates := range int64(60) {
		samples = append(samples, Sample{Failed: 20, Handled: duplicates, Duplicates: duplicates})
	}
	report := replay(samples...)
	require.EqualValues(t, 20, report.RecentFailed)
	require.Zero(t, report.RecentHandled)
}

// The error may name a person, so it must not stay in the table for as long as the worker runs.
func TestLatestErrorIsDroppedOnceWorkSucceeds(t *testing.T) {
	t.Parallel()
	failed := Sample{Failed: 1, LastError: "no account for Ann"}
	recovered := failed
	recovered.Handled = 100
	require.Equal(t, failed.LastError, replay(Sample{}, failed).LastError)
	require.Empty(t, replay(Sample{}, failed, failed, failed, failed, failed, failed, recovered).LastError)
}

func TestActivityKeepsTheGreatestDelay(t *testing.T) {
	t.Parallel()
	var h history
	now := time.Now()
	arrived := now.Add(-time.Minute)
	h.add(now, Sample{Held: 1, Heads: []Head{{Received: arrived, Sent: arrived}}})
	h.add(now.Add(Interval), Sample{Handled: 1})
	require.InDelta(t, 60, h.activity.DelaySeconds, 0.1)
}
