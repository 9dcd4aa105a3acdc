package main

import (
	"encoding/xml"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ackafter/ackafter/internal/dev/testutil/turns"
)

func savedResults(t *testing.T) results {
	t.Helper()
	all, err := loadResults()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func rendered(t *testing.T, all results) map[string]string {
	t.Helper()
	files, err := renderManual(all)
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestManualMatchesTheSavedResults(t *testing.T) {
	t.Parallel()
	all := savedResults(t)
	for path, want := range rendered(t, all) {
		if readFile(t, path) != want {
			t.Errorf("%s differs from %s: run `go -C bench run . -redraw`", path, resultsPath)
		}
	}
	generated := allBlocks(all)
	for _, c := range allCharts() {
		generated[c.path] = c.svg(all)
	}
	for name, text := range generated {
		if strings.Contains(text, notMeasured) {
			t.Errorf("%s has a figure that %s lacks: correct its name, or run make bench or make bench-parts", name, resultsPath)
		}
	}
}

// Otherwise make bench would measure a contest and publish nothing, or leave outdated figures behind.
func TestManualHasEachBlockOnce(t *testing.T) {
	t.Parallel()
	marker := regexp.MustCompile(fmt.Sprintf(blockBegin, `(\S+)`))
	var blocks []string
	for _, path := range pagePaths() {
		for _, m := range marker.FindAllStringSubmatch(readFile(t, path), -1) {
			blocks = append(blocks, m[1])
		}
	}
	want := slices.Concat(slices.Collect(maps.Keys(fullBlocks(nil))), slices.Collect(maps.Keys(plainBlocks(nil))))
	slices.Sort(blocks)
	slices.Sort(want)
	if !slices.Equal(blocks, want) {
		t.Errorf("the manual has the blocks %v, want %v", blocks, want)
	}
}

// A ratio that is copied into the prose would outlast the next measurement.
func TestOnlyGeneratedBlocksStateRatios(t *testing.T) {
	t.Parallel()
	generated := regexp.MustCompile("(?s)" + fmt.Sprintf(blockBegin, `\S+`) + ".*?" + blockEnd)
	ratio := regexp.MustCompile(`\d[\d.]*\s+times\b`)
	for _, path := range pagePaths() {
		if found := ratio.FindString(generated.ReplaceAllString(readFile(t, path), "")); found != "" {
			t.Errorf("%s says %q outside a generated block", path, found)
		}
	}
}

func TestNewResultsChangeEveryPageAndChart(t *testing.T) {
	t.Parallel()
	before := rendered(t, savedResults(t))
	changed := savedResults(t)
	for _, r := range changed {
		for i := range r.Cases {
			r.Cases[i].PerSecond.Value *= 2
		}
		for i := range r.Ratios {
			r.Ratios[i].Ratio = turns.Ratio{Value: 77, Low: 76, High: 78}
		}
	}
	for path, after := range rendered(t, changed) {
		if after == before[path] {
			t.Errorf("%s does not depend on the results", path)
		}
	}
}

// The first contest of a first run is saved before the others have results.
func TestChartsAreWellFormedWithAnyResults(t *testing.T) {
	t.Parallel()
	all := savedResults(t)
	all[0].Setup.Machine = "2 cores (R&D <sample>)"
	for _, some := range []results{nil, all[:1], all} {
		for _, c := range allCharts() {
			if err := xml.Unmarshal([]byte(c.svg(some)), new(struct{})); err != nil {
				t.Errorf("%s with %d results: %v", c.path, len(some), err)
			}
		}
	}
}

func TestSpeedInPlainWords(t *testing.T) {
	t.Parallel()
	for want, ratio := range map[string]turns.Ratio{
		"0.25 times as fast": {Value: 0.25, Low: 0.24, High: 0.26},
		"about as fast":      {Value: 1.2, Low: 0.9, High: 1.6},
		"1.04 times as fast": {Value: 1.04, Low: 1.02, High: 1.06},
		"2.5 times as fast":  {Value: 2.56, Low: 2.29, High: 2.87},
	} {
		all := results{{Broker: "kafka", Ratios: []ratioResult{{Name: "a / b", Ratio: ratio}}}}
		if got := all.speed("kafka", "a / b"); got != want {
			t.Errorf("%v is %q, want %q", ratio, got, want)
		}
		if got := all.speed("rabbitmq", "a / b"); got != notMeasured {
			t.Errorf("the ratio of another broker is %q", got)
		}
	}
}
