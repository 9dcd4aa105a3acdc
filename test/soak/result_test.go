package soak

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ackafter/ackafter/internal/dev/testutil/drill"
)

// Report is the result of a soak test.
type Report struct {
	Faults   []string       `json:"faults"`  // failed checks; empty on success
	Seconds  float64        `json:"seconds"` // under load
	Lanes    []BrokerResult `json:"brokers"`
	Cuts     int            `json:"cuts"` // times that connections were cut
	Restarts []Restart      `json:"restarts"`
}

// BrokerResult is the part of a report about one broker.
type BrokerResult struct {
	Broker string `json:"broker"`
	drill.Report
	Kills      int   `json:"kills"`      // of workers
	KillsHeld  int   `json:"kills_held"` // of these: between commit and acknowledgement
	Retried    int   `json:"retried"`    // orders whose first attempt had failed
	SetAside   int   `json:"set_aside"`  // of these: orders that had been in failed_messages
	Memory     Trend `json:"memory_mib"` // of the worker that was never killed
	Goroutines Trend `json:"goroutines"` // likewise

	curves curves
}

// Restart is a server's downtime, in seconds since the load began.
type Restart struct {
	Server string  `json:"server"`
	How    string  `json:"how"`
	From   float64 `json:"from"`
	To     float64 `json:"to"` // when it responded again
}

// Trend compares the 90th percentiles at the start and the end of the load. The maximum would count a
// brief peak. The median would depend on chance, because a worker is disconnected for about half of
// the time, and then has a third fewer goroutines.
type Trend struct {
	First float64 `json:"first"`
	Last  float64 `json:"last"`
}

// point is a value at a time, in seconds since the load began.
type point struct{ at, value float64 }

// trendOf skips the first tenth of the load as warm-up. It compares the following fifth with the last
// fifth and the time after the load.
func trendOf(points []point, seconds float64) Trend {
	percentile90 := func(from, to float64) float64 {
		values := []float64{0}
		for _, p := range points {
			if p.at >= from && p.at <= to {
				values = append(values, p.value)
			}
		}
		slices.Sort(values)
		return values[len(values)*9/10]
	}
	return Trend{First: percentile90(0.1*seconds, 0.3*seconds), Last: percentile90(0.8*seconds, math.Inf(1))}
}

// grows reports whether the increase exceeds normal variation.
func (t Trend) grows() bool { return t.Last > 1.25*t.First+5 }

// warm is the warm-up time of a worker's memory. Shorter loads cannot show a leak.
const warm = 100 // seconds

// evaluate fills in r.Faults.
func (r *Report) evaluate() {
	all := []string{}
	for _, l := range r.Lanes {
		if !l.Clean() {
			all = append(all, fmt.Sprintf("%s: lost=%d doubled=%d (%s) and %d problems in the books (%s)", l.Broker,
				l.Lost, l.Doubled, strings.Join(l.Wrong, " "), len(l.Problems), strings.Join(l.Problems[:min(len(l.Problems), 2)], "; ")))
		}
		if r.Seconds < warm {
			continue
		}
		if l.Memory.grows() {
			all = append(all, fmt.Sprintf("%s: the memory of a worker grows, from %.0f MiB to %.0f", l.Broker, l.Memory.First, l.Memory.Last))
		}
		if l.Goroutines.grows() {
			all = append(all, fmt.Sprintf("%s: the goroutines of a worker grow, from %.0f to %.0f", l.Broker, l.Goroutines.First, l.Goroutines.Last))
		}
	}
	r.Faults = all
}

// String returns a short summary.
func (r *Report) String() string {
	var b strings.Builder
	for _, l := range r.Lanes {
		fmt.Fprintf(&b, "%s: %v\n", l.Broker, l.Report)
		fmt.Fprintf(&b, "  %d workers killed, %d of them between commit and acknowledgement; %d orders retried, %d of them set aside\n",
			l.Kills, l.KillsHeld, l.Retried, l.SetAside)
		fmt.Fprintf(&b, "  the worker that lived: %.0f MiB at first, %.0f at last; goroutines %.0f, %.0f\n",
			l.Memory.First, l.Memory.Last, l.Goroutines.First, l.Goroutines.Last)
	}
	ways := map[string]int{}
	for _, m := range r.Restarts {
		ways[m.Server+" "+m.How]++
	}
	fmt.Fprintf(&b, "%.0f s under load, %d times connections cut, %d restarts:", r.Seconds, r.Cuts, len(r.Restarts))
	for _, way := range slices.Sorted(maps.Keys(ways)) {
		fmt.Fprintf(&b, " %s %d,", way, ways[way])
	}
	verdict := "\nno faults"
	if len(r.Faults) > 0 {
		verdict = "\nFAULTS: " + strings.Join(r.Faults, "\n")
	}
	return strings.TrimRight(b.String(), ",:") + verdict
}

// write saves the report and its chart in dir.
func (r *Report) write(dir string) error {
	data, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		return err
	}
	for name, content := range map[string]string{
		"summary.json": string(data) + "\n", "summary.txt": r.String() + "\n", "soak.svg": r.chart(),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			return err
		}
	}
	return nil
}
