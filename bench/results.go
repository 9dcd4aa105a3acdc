package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/ackafter/ackafter/internal/dev/testutil/turns"
)

// heatResult is one element of bench/results.json.
type heatResult struct {
	Contest string `json:"contest"`
	Broker  string `json:"broker"`
	Rounds  int    `json:"rounds"`
	Setup   setup  `json:"setup"`
	// Load is the machine's load average after the last round, or zero if it is unknown.
	Load   float64       `json:"load_average"`
	Cases  []caseResult  `json:"cases"`
	Ratios []ratioResult `json:"ratios,omitempty"`
}

type caseResult struct {
	Name      string         `json:"name"`
	Turn      int            `json:"messages_per_turn,omitzero"`
	PerSecond turns.Estimate `json:"messages_per_second,omitzero"`
	// ServerMicros replaces PerSecond in a contest that compares cost.
	ServerMicros turns.Estimate `json:"server_cpu_microseconds_per_message,omitzero"`
	usage
}

type ratioResult struct {
	Name  string      `json:"name"`
	Ratio turns.Ratio `json:"ratio"`
	Goal  float64     `json:"goal,omitempty"`
}

func newHeatResult(h heat, figures turns.Rates, usages map[string]usage) heatResult {
	r := heatResult{Contest: h.contest.name, Broker: h.broker, Rounds: h.rounds, Load: loadAverage()}
	for _, c := range h.cases {
		result := caseResult{Name: c.Name, Turn: c.Turn, usage: usages[c.Name]}
		if h.contest.comparesCost() {
			result.ServerMicros = figures.Rate(c.Name)
		} else {
			result.PerSecond = figures.Rate(c.Name)
		}
		r.Cases = append(r.Cases, result)
	}
	for _, q := range h.contest.comparisons {
		if figures[q.name] != nil && figures[q.baseline] != nil {
			r.Ratios = append(r.Ratios, ratioResult{q.name + " / " + q.baseline, figures.Ratio(q.name, q.baseline), q.goal})
		}
	}
	return r
}

// text formats the result for the terminal.
func (r heatResult) text() string {
	var b strings.Builder
	for _, c := range r.Cases {
		if c.usage == (usage{}) { // the contest of a part measures only rates
			fmt.Fprintf(&b, "  %-22s %14s a second\n", c.Name, c.rate())
			continue
		}
		fmt.Fprintf(&b, "  %-22s %20s  %6.3f trips  %6.3f statements  %5.0f bytes of WAL  %4.0f bytes on disk\n",
			c.Name, c.mainFigure(), c.Trips, c.Statements, c.WAL, c.Disk)
		if c.Calls > 0 {
			fmt.Fprintf(&b, "  %-22s %14s calls in flight, %s\n", "", c.calls(), c.memory())
		}
		if c.DelayMillis > 0 {
			fmt.Fprintf(&b, "  %-22s %14s from commit to handler\n", "", c.delay())
		}
	}
	for _, q := range r.Ratios {
		fmt.Fprintf(&b, "  %-42s %v%s\n", q.Name, q.Ratio, q.verdict())
	}
	return b.String()
}

func (c caseResult) mainFigure() string {
	if c.ServerMicros.Value > 0 {
		return withMargin(c.ServerMicros) + " µs CPU"
	}
	return c.rate() + " msg/s"
}

func (c caseResult) rate() string { return withMargin(c.PerSecond) }

// withMargin returns a text such as "12,300 ±4%", with three significant digits.
func withMargin(e turns.Estimate) string {
	margin := (e.High - e.Low) / 2 / e.Value
	return fmt.Sprintf("%s ±%.0f%%", roughly(e.Value), 100*margin)
}

// A service that handles 100 messages a second illustrates the size of the records and the WAL.
const (
	messagesPerDay = 100 * 24 * 60 * 60
	gigabyte       = 1e9
)

func (c caseResult) diskPerMonth() string {
	return fmt.Sprintf("%.0f GB", 30*messagesPerDay*c.Disk/gigabyte)
}

func (c caseResult) walPerDay() string { return fmt.Sprintf("%.0f GB", messagesPerDay*c.WAL/gigabyte) }

func (c caseResult) delay() string { return fmt.Sprintf("%.1f ms", c.DelayMillis) }

func (c caseResult) calls() string { return roughly(float64(c.Calls)) }

func (c caseResult) memory() string { return fmt.Sprintf("%d MiB", c.Memory>>20) }

// inverseRate formats the result of a case of delayContest.
func (c caseResult) inverseRate() string { return fmt.Sprintf("%.0f ms", 1000/c.PerSecond.Value) }

func roughly(value float64) string {
	unit := 1
	for value >= float64(1000*unit) {
		unit *= 10
	}
	n := int(value/float64(unit)+0.5) * unit
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%d,%03d", n/1000, n%1000)
}

func (q ratioResult) verdict() string {
	switch {
	case q.Goal == 0:
		return ""
	case q.Ratio.Low >= q.Goal:
		return fmt.Sprintf("; goal %v is met", q.Goal)
	case q.Ratio.High < q.Goal:
		return fmt.Sprintf("; goal %v is MISSED", q.Goal)
	}
	return fmt.Sprintf("; goal %v is within the interval", q.Goal)
}

// resultsPath is relative to the working directory, which is bench/.
const resultsPath = "results.json"

// results is the content of bench/results.json.
type results []heatResult

// loadResults returns nothing if the file does not exist.
func loadResults() (results, error) {
	var all results
	data, err := os.ReadFile(resultsPath)
	if err == nil {
		err = json.Unmarshal(data, &all)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", resultsPath, err)
	}
	return all, nil
}

// of returns the results of one contest.
func (all results) of(contest string) results {
	return slices.DeleteFunc(slices.Clone(all), func(r heatResult) bool { return r.Contest != contest })
}

// ofEach returns the results of several contests.
func (all results) ofEach(contests []contest) results {
	var selected results
	for _, c := range contests {
		selected = append(selected, all.of(c.name)...)
	}
	return selected
}

// findRatio returns the ratio with a name such as "app-1 / hand".
func (all results) findRatio(broker, name string) (turns.Ratio, bool) {
	for _, r := range all {
		for _, q := range r.Ratios {
			if r.Broker == broker && q.Name == name {
				return q.Ratio, true
			}
		}
	}
	return turns.Ratio{}, false
}

// findCase returns the first result of a case. Select a contest first, because a case can be in several.
func (all results) findCase(broker, name string) (caseResult, bool) {
	for _, r := range all {
		for _, c := range r.Cases {
			if r.Broker == broker && c.Name == name {
				return c, true
			}
		}
	}
	return caseResult{}, false
}

// save replaces the earlier result of the same heat, and renders the manual from all results.
func save(r heatResult) error {
	all, err := loadResults()
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(old heatResult) bool { return compareHeats(old, r) == 0 })
	all = append(all, r)
	slices.SortFunc(all, compareHeats)
	data, err := json.MarshalIndent(all, "", "\t")
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(resultsPath, append(data, '\n'), 0o644), writeManual(all))
}

// redraw renders the manual from the saved results.
func redraw() error {
	all, err := loadResults()
	if err != nil {
		return err
	}
	return writeManual(all)
}

// compareHeats orders results as their heats run.
func compareHeats(a, b heatResult) int {
	return cmp.Or(
		cmp.Compare(slices.Index(contestNames(), a.Contest), slices.Index(contestNames(), b.Contest)),
		cmp.Compare(slices.Index(bothBrokers(), a.Broker), slices.Index(bothBrokers(), b.Broker)))
}
