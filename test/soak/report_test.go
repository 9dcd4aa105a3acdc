package soak

import (
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/drill"
)

func TestFaults(t *testing.T) {
	t.Parallel()
	flat := Trend{First: 30, Last: 31}
	for name, test := range map[string]struct {
		lane BrokerResult
		want string
	}{
		"clean":                {BrokerResult{Memory: flat, Goroutines: flat}, ""},
		"lost":                 {BrokerResult{Report: drill.Report{Findings: drill.Findings{Lost: 1}}}, "lost=1"},
		"doubled":              {BrokerResult{Report: drill.Report{Findings: drill.Findings{Doubled: 2}}}, "doubled=2"},
		"not balanced":         {BrokerResult{Report: drill.Report{Findings: drill.Findings{Problems: []string{"account 3"}}}}, "account 3"},
		"memory is not freed":  {BrokerResult{Memory: Trend{First: 30, Last: 60}}, "memory of a worker grows, from 30 MiB to 60"},
		"goroutines are stuck": {BrokerResult{Goroutines: Trend{First: 30, Last: 60}}, "goroutines of a worker grow, from 30 to 60"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := &Report{Seconds: 600, Lanes: []BrokerResult{test.lane}}
			r.evaluate()
			if test.want == "" {
				require.Empty(t, r.Faults)
				require.Contains(t, r.String(), "no faults")
				return
			}
			require.Len(t, r.Faults, 1)
			require.Contains(t, r.String(), "FAULTS: ")
			require.Contains(t, r.String(), test.want)
		})
	}
}

// A leak is detected even if the worker is mostly disconnected. A single peak is not a leak.
func TestTrend(t *testing.T) {
	t.Parallel()
	var flat, leak []point
	for second := range 600 {
		at, value := float64(second), 10.0
		if second%5 == 0 {
			value = 30
		}
		flat = append(flat, point{at, value})
		leak = append(leak, point{at, value + at/10})
	}
	flat[580].value = 90
	require.False(t, trendOf(flat, 600).grows())
	require.True(t, trendOf(leak, 600).grows())
}

// A worker that spends less time disconnected at the end than at the start has no leak.
func TestTrendIgnoresTheTimeWithoutPartitions(t *testing.T) {
	t.Parallel()
	var points []point
	for second := range 600 {
		disconnected := 6 // seconds of each ten
		if second >= 300 {
			disconnected = 4
		}
		goroutines := 38.0
		if second%10 < disconnected {
			goroutines = 24
		}
		points = append(points, point{float64(second), goroutines})
	}
	require.Equal(t, Trend{First: 38, Last: 38}, trendOf(points, 600))
}

func TestReportIsWritten(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := &Report{
		Seconds: 60, Cuts: 3, Restarts: []Restart{{Server: "kafka", How: "killed", From: 10, To: 20}},
		Lanes: []BrokerResult{{Broker: "kafka", Kills: 2, curves: curves{effects: []point{{1, 5}, {2, 7}}, kills: []float64{30}}}},
	}
	require.NoError(t, r.write(dir))

	text, err := os.ReadFile(filepath.Join(dir, "summary.txt"))
	require.NoError(t, err)
	require.Contains(t, string(text), "2 workers killed")
	require.Contains(t, string(text), "1 restarts: kafka killed 1\n")

	data, err := os.ReadFile(filepath.Join(dir, "summary.json"))
	require.NoError(t, err)
	var back Report
	require.NoError(t, json.Unmarshal(data, &back))
	require.Equal(t, r.Restarts, back.Restarts)

	chart, err := os.Open(filepath.Join(dir, "soak.svg"))
	require.NoError(t, err)
	defer chart.Close()
	var lines []string
	for elements := xml.NewDecoder(chart); ; {
		token, err := elements.Token()
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
		if e, ok := token.(xml.StartElement); ok && e.Name.Local == "polyline" {
			for _, a := range e.Attr {
				if a.Name.Local == "points" {
					lines = append(lines, strings.TrimSpace(a.Value))
				}
			}
		}
	}
	require.Contains(t, lines, "16.7,37.1 33.3,0.0")
}
