package heartbeat

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type countingStore struct {
	t                  *testing.T
	vacuumHeld         bool
	exchanges, reports int
	presumedDead       time.Time
}

func (s *countingStore) Exchange(_ context.Context, b Beat) (Reply, error) {
	s.exchanges++
	if !b.SkipReport {
		assert.True(s.t, s.reports == 0 || time.Until(s.presumedDead) > lateness/2, "a report is late")
		s.presumedDead = time.Now().Add(b.Report.Timeout())
		s.reports++
	}
	return Reply{PausesRead: true, VacuumHeld: s.vacuumHeld && b.Expire}, nil
}

func TestCostOfAnHour(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		interval           time.Duration
		vacuumHeld         bool
		perSample          int64 // messages
		exchanges, reports int
	}{
		"default":               {exchanges: 1800, reports: 600},
		"busy":                  {perSample: 1, exchanges: 1800, reports: 1800},
		"slowed by the user":    {perSample: 1, interval: time.Minute, exchanges: 60, reports: 60},
		"under an old snapshot": {vacuumHeld: true, perSample: 1, exchanges: 1800, reports: 120},
	} {
		synctest.Test(t, func(t *testing.T) {
			store := &countingStore{t: t, vacuumHeld: c.vacuumHeld}
			var latest Sample
			sample := func() Sample {
				latest.Handled += c.perSample
				return latest
			}
			h := Start(t.Context(), Config{Store: store, Sample: sample, Interval: c.interval, StopTimeout: time.Second, Logger: slog.Default()})
			h.ReadPauses(t.Context())
			time.Sleep(time.Hour)
			h.Stop(nil)
			require.InDelta(t, c.exchanges, store.exchanges, 3, name)
			require.InDelta(t, c.reports, store.reports, 3, name)
		})
	}
}

// pausingStore has a pause from pausedAt on, and records when a report first confirms it.
type pausingStore struct {
	pausedAt    time.Time
	confirmedAt time.Time
}

func (s *pausingStore) Exchange(_ context.Context, b Beat) (Reply, error) {
	if !b.SkipReport && len(b.Report.Obeys) > 0 && s.confirmedAt.IsZero() {
		s.confirmedAt = time.Now()
	}
	reply := Reply{PausesRead: true}
	if time.Now().After(s.pausedAt) {
		reply.Pauses = []Pause{{Reason: "maintenance"}}
	}
	return reply, nil
}

func TestPauseIsObeyedAndConfirmedWithinTwoSeconds(t *testing.T) {
	t.Parallel()
	for delay := time.Duration(0); delay <= reportInterval; delay += 500 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			store := &pausingStore{pausedAt: time.Now().Add(delay)}
			var obeyedAt time.Time
			h := Start(t.Context(), Config{
				Store:       store,
				Sample:      func() Sample { return Sample{} },
				Obey:        func([]Pause) { obeyedAt = time.Now() },
				StopTimeout: time.Second,
				Logger:      slog.New(slog.DiscardHandler),
			})
			h.ReadPauses(t.Context())
			time.Sleep(time.Minute)
			h.Stop(nil)

			deadline := store.pausedAt.Add(2 * time.Second)
			require.WithinRange(t, obeyedAt, store.pausedAt, deadline)
			require.WithinRange(t, store.confirmedAt, obeyedAt, deadline)
		})
	}
}
