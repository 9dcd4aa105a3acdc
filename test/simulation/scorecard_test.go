package simulation

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

const scorecardFile = "testdata/scorecard.txt"

var scorecardAccept = flag.Bool("accept", false, "write the measured figures to "+scorecardFile)

func TestScorecard(t *testing.T) {
	t.Parallel()
	url := pgtest.URL(t)
	accepted := acceptedScorecard(t)
	selected := incidents()
	if !testmain.Full() {
		selected = slices.DeleteFunc(selected, func(i incident) bool { return !i.short })
	}

	measured := scoreIncidents(t, url, selected)
	for _, i := range selected {
		if f, ok := measured[i.name]; ok {
			assert.Empty(t, f.alert.violations(i), i.name)
		}
	}
	if *scorecardAccept {
		require.False(t, t.Failed(), "the figures of a failed run are not accepted")
		maps.Copy(accepted, measured)
		require.NoError(t, os.WriteFile(scorecardFile, []byte(accepted.String()), 0o644))
		return
	}
	for _, i := range selected {
		f, ok := measured[i.name]
		if !ok {
			continue
		}
		for _, regression := range f.regressions(accepted[i.name], i.lastDelay()) {
			t.Errorf("%s: %s; if that is intended, run make scorecard ACCEPT=1 INCIDENT=%[1]s", i.name, regression)
		}
	}
}

func acceptedScorecard(t *testing.T) scorecard {
	table, err := os.ReadFile(scorecardFile)
	require.NoError(t, err)
	accepted, err := parseScorecard(string(table))
	require.NoError(t, err, scorecardFile)
	return accepted
}

// regressions describes each figure that is clearly worse than the accepted one. The load of the machine
// does not affect fake time, but the jitter of delays and the order of goroutines differ between runs.
func (f figures) regressions(accepted figures, lastDelay time.Duration) (found []string) {
	if limit := accepted.onTime - 10; f.onTime < limit {
		found = append(found, fmt.Sprintf("%d%% of the healthy messages are on time, and the limit is %d%%", f.onTime, limit))
	}
	// The calls before the runner recognizes an outage vary by several dozen.
	if limit := accepted.failedCalls*13/10 + 100; f.failedCalls > limit {
		found = append(found, fmt.Sprintf("%d calls failed, and the limit is %d", f.failedCalls, limit))
	}
	// A fault may end just before or just after an attempt, which lastDelay may follow.
	if limit := accepted.catchUp*13/10 + lastDelay; f.catchUp > limit {
		found = append(found, fmt.Sprintf("catching up took %v, and the limit is %v", f.catchUp, limit))
	}
	if limit := accepted.needOperator; f.needOperator > limit {
		found = append(found, fmt.Sprintf("%d messages need an operator, and the limit is %d", f.needOperator, limit))
	}
	if limit := accepted.roundTrips*1.3 + 0.5; f.roundTrips > limit {
		found = append(found, fmt.Sprintf("a message takes %.1f round trips, and the limit is %.1f", f.roundTrips, limit))
	}
	if limit := accepted.kilobytes*1.5 + 0.5; f.kilobytes > limit {
		found = append(found, fmt.Sprintf("PostgreSQL sends %.1f kB per message, and the limit is %.1f", f.kilobytes, limit))
	}
	return append(found, f.alert.regressions(accepted.alert)...)
}

func TestScorecardHasAcceptedFiguresForEachIncident(t *testing.T) {
	t.Parallel()
	accepted := acceptedScorecard(t)
	for _, i := range incidents() {
		require.Contains(t, accepted, i.name, "run make scorecard ACCEPT=1 INCIDENT=%s", i.name)
	}
	require.Len(t, accepted, len(incidents()))
}

func TestScorecardReportsOnlyClearRegressions(t *testing.T) {
	t.Parallel()
	card, err := parseScorecard(`accepted 100% 1000 4m 1 10.0 4.0 critical 25s 2 critical
		jitter 93% 1100 4m50s 1 11.0 5.0 critical 40s 4 critical
		better 100% 100 6s 0 3.0 1.0 critical 5s 1 critical
		worse 53% 2000 10m 2 20.0 90.0 critical 10m 16 ok`)
	require.NoError(t, err)
	require.Empty(t, card["jitter"].regressions(card["accepted"], time.Minute))
	require.Empty(t, card["better"].regressions(card["accepted"], time.Minute))
	require.Len(t, card["worse"].regressions(card["accepted"], time.Minute), 8, "one for each figure, the late page, and its changes")
}
