package simulation

import (
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

const publishingFile = "testdata/publishing.txt"

func TestPublishingScorecard(t *testing.T) {
	t.Parallel()
	url := pgtest.URL(t)
	accepted := acceptedPublishing(t)
	selected := publishingIncidents()
	if !testmain.Full() {
		selected = slices.DeleteFunc(selected, func(i publishingIncident) bool { return !i.short })
	}

	measured := scorePublishing(t, url, selected)
	for name, f := range measured {
		assert.Less(t, f.seconds, math.Inf(1), "%s: the broker was flooded, or the outbox was not empty after %v", name, publishingTimeout)
		assert.Zero(t, f.charged, "%s: events have used an attempt for a fault of the broker", name)
	}
	if *scorecardAccept {
		require.False(t, t.Failed(), "the figures of a failed run are not accepted")
		maps.Copy(accepted, measured)
		require.NoError(t, os.WriteFile(publishingFile, []byte(accepted.String()), 0o644))
		return
	}
	for _, name := range slices.Sorted(maps.Keys(measured)) {
		for _, regression := range measured[name].regressions(accepted[name]) {
			t.Errorf("%s: %s; if that is intended, run make scorecard ACCEPT=1 INCIDENT=%[1]s", name, regression)
		}
	}
}

func acceptedPublishing(t *testing.T) publishingScorecard {
	table, err := os.ReadFile(publishingFile)
	require.NoError(t, err)
	accepted, err := parsePublishingScorecard(string(table))
	require.NoError(t, err, publishingFile)
	return accepted
}

// regressions describes each figure that is clearly worse than the accepted one. The margins cover the
// jitter of delays and the order of goroutines, which differ between runs.
func (f publishingFigures) regressions(accepted publishingFigures) (found []string) {
	if limit := accepted.seconds*1.3 + 2; f.seconds > limit {
		found = append(found, fmt.Sprintf("publishing took %.1f s, and the limit is %.1f s", f.seconds, limit))
	}
	if limit := accepted.copies*13/10 + 100; f.copies > limit {
		found = append(found, fmt.Sprintf("%d copies arrived, and the limit is %d", f.copies, limit))
	}
	if limit := accepted.connections*13/10 + 5; f.connections > limit {
		found = append(found, fmt.Sprintf("%d connections were open, and the limit is %d", f.connections, limit))
	}
	if limit := accepted.late*13/10 + 100; f.late > limit {
		found = append(found, fmt.Sprintf("%d healthy events took over 1 s, and the limit is %d", f.late, limit))
	}
	if limit := accepted.veryLate*13/10 + 50; f.veryLate > limit {
		found = append(found, fmt.Sprintf("%d healthy events took over 5 s, and the limit is %d", f.veryLate, limit))
	}
	if limit := accepted.roundTrips*1.3 + 0.5; f.roundTrips > limit {
		found = append(found, fmt.Sprintf("an event takes %.2f round trips, and the limit is %.2f", f.roundTrips, limit))
	}
	return found
}

func TestPublishingScorecardHasAcceptedFiguresForEachIncident(t *testing.T) {
	t.Parallel()
	accepted := acceptedPublishing(t)
	for _, i := range publishingIncidents() {
		require.Contains(t, accepted, i.name, "run make scorecard ACCEPT=1 INCIDENT=%s", i.name)
	}
	require.Len(t, accepted, len(publishingIncidents()))
}

func TestPublishingScorecardReportsOnlyClearRegressions(t *testing.T) {
	t.Parallel()
	card, err := parsePublishingScorecard(`accepted 60.0 400 20 1900 0 2.00 0
		jitter 66.5 480 24 2100 10 2.30 0
		better 30.0 0 5 0 0 1.00 0
		worse 171.0 20000 60 3400 480 4.00 0`)
	require.NoError(t, err)
	require.Empty(t, card["jitter"].regressions(card["accepted"]))
	require.Empty(t, card["better"].regressions(card["accepted"]))
	require.Len(t, card["worse"].regressions(card["accepted"]), 6, "one for each figure")
}
