package simulation

import (
	"fmt"
	"strings"
	"sync"
	"testing"
)

// publishingFigures are the result of a publishingIncident.
type publishingFigures struct {
	seconds     float64 // from the start until the outbox is empty; infinite if the trial ended before that
	copies      int     // arrivals of events that had already arrived
	connections int     // the most at one time; without a mock broker, the most calls
	late        int     // healthy events that arrived over 1 s after they were written
	veryLate    int     // those of them that took over 5 s
	roundTrips  float64 // from the app to PostgreSQL, per event
	charged     int     // events that have used an attempt, although none is at fault
}

// A publishingScorecard holds figures by the name of their incident.
type publishingScorecard map[string]publishingFigures

const publishingHeader = "incident              seconds  copies  connections  healthy over 1 s  over 5 s  round trips per event  charged\n"

// String returns a table in the order of publishingIncidents.
func (s publishingScorecard) String() string {
	var table strings.Builder
	table.WriteString(publishingHeader)
	for _, i := range publishingIncidents() {
		if f, ok := s[i.name]; ok {
			fmt.Fprintf(&table, "%-21s %7.1f %7d %12d %17d %9d %22.2f %8d\n",
				i.name, f.seconds, f.copies, f.connections, f.late, f.veryLate, f.roundTrips, f.charged)
		}
	}
	return table.String()
}

// parsePublishingScorecard reads the result of publishingScorecard.String.
func parsePublishingScorecard(table string) (publishingScorecard, error) {
	s := publishingScorecard{}
	for row := range strings.Lines(strings.TrimPrefix(table, publishingHeader)) {
		var name string
		var f publishingFigures
		_, err := fmt.Sscan(row, &name, &f.seconds, &f.copies, &f.connections, &f.late, &f.veryLate, &f.roundTrips, &f.charged)
		if err != nil {
			return nil, fmt.Errorf("row %q: %w", row, err)
		}
		s[name] = f
	}
	return s, nil
}

// scorePublishing is like scoreIncidents.
func scorePublishing(t *testing.T, url string, selected []publishingIncident) publishingScorecard {
	var mu sync.Mutex
	measured := publishingScorecard{}
	t.Run("incident", func(t *testing.T) { // returns after its parallel subtests
		for _, i := range selected {
			t.Run(i.name, func(t *testing.T) {
				t.Parallel()
				f := runPublishingTrial(t, url, i)
				mu.Lock()
				defer mu.Unlock()
				measured[i.name] = f
			})
		}
	})
	if len(measured) > 0 {
		fmt.Print(measured)
	}
	return measured
}
