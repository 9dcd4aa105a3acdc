package simulation

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

// figures are the result of an incident.
type figures struct {
	// onTime is the percentage of healthy messages that were handled within trafficOnTime. Healthy messages
	// are sent during the fault, and neither need the provider nor share a key with one that does. If the fault
	// affects all messages, those of the trialAftermath after catching up count instead.
	//
	// Postponed messages are counted separately, and the lower percentage applies. For a provider with
	// a rate limit, see incident.quota.
	onTime int

	// failedCalls is the number of calls to the provider that failed.
	failedCalls int

	// catchUp is the time from the end of the fault until no message is overdue, or else incident.timeout.
	catchUp time.Duration

	// needOperator is the number of messages that were set aside permanently. The operator retries them
	// as soon as the fault has ended.
	needOperator int

	// roundTrips is the number of the consumer's round trips to PostgreSQL per message.
	roundTrips float64

	// kilobytes is the data that PostgreSQL has sent to the consumer per message. It shows a large query,
	// which is only one round trip.
	kilobytes float64

	alert alert
}

// A scorecard holds figures by the name of their incident.
type scorecard map[string]figures

const scorecardHeader = "incident          on time  failed calls  caught up after  need an operator  round trips per message" +
	"  kB per message  highest level   after  changes  at the end\n"

// String returns a table in the order of incidents.
func (s scorecard) String() string {
	var table strings.Builder
	table.WriteString(scorecardHeader)
	for _, i := range incidents() {
		if f, ok := s[i.name]; ok {
			fmt.Fprintf(&table, "%-16s %7d%% %13d %16v %17d %24.1f", i.name, f.onTime, f.failedCalls, f.catchUp, f.needOperator, f.roundTrips)
			fmt.Fprintf(&table, " %15.1f %14s %7v %8d %11s\n", f.kilobytes, f.alert.highest, f.alert.after, f.alert.changes, f.alert.last)
		}
	}
	return table.String()
}

// parseScorecard reads the result of scorecard.String.
func parseScorecard(table string) (scorecard, error) {
	s := scorecard{}
	for row := range strings.Lines(strings.TrimPrefix(table, scorecardHeader)) {
		var name, catchUp, after string
		var f figures
		_, err := fmt.Sscanf(row, "%s %d%% %d %s %d %f %f %s %s %d %s", &name, &f.onTime, &f.failedCalls, &catchUp, &f.needOperator, &f.roundTrips,
			&f.kilobytes, &f.alert.highest, &after, &f.alert.changes, &f.alert.last)
		if err == nil {
			f.catchUp, err = time.ParseDuration(catchUp)
		}
		if err == nil {
			f.alert.after, err = time.ParseDuration(after)
		}
		if err != nil {
			return nil, fmt.Errorf("row %q: %w", row, err)
		}
		s[name] = f
	}
	return s, nil
}

// scoreIncidents runs the incidents as parallel subtests, and prints their figures. The result lacks those
// that the -run flag has excluded.
func scoreIncidents(t *testing.T, url string, selected []incident) scorecard {
	var mu sync.Mutex
	measured := scorecard{}
	t.Run("incident", func(t *testing.T) { // returns after its parallel subtests
		for _, i := range selected {
			t.Run(i.name, func(t *testing.T) {
				t.Parallel()
				f := runTrial(t, url, i)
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
