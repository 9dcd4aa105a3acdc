package ui

import (
	"fmt"
	"math"
	"time"

	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/status"
)

// chartRange is a period that the overview can show.
type chartRange struct {
	Name       string
	width      time.Duration // of a bar
	bars       int
	labelEvery time.Duration
	layout     string
}

const day = 24 * time.Hour

func chartRanges() []chartRange {
	return []chartRange{
		{"1h", time.Minute, 60, 15 * time.Minute, "15:04"},
		{"24h", 30 * time.Minute, 48, 6 * time.Hour, "15:04"},
		{"7d", 3 * time.Hour, 56, 2 * day, "Jan 2"},
		{"30d", day, 30, 7 * day, "Jan 2"},
	}
}

// chart is a stacked bar chart. Its coordinates are percentages, so that it scales without scripts.
type chart struct {
	Name        string
	Bars        []bar
	Width       float64 // of a bar
	Top, Middle int64   // values of the grid lines
}

// bar has a total, of which a part is highlighted.
type bar struct {
	start       time.Time
	total, part float64
	Title, Link string

	// Set by newChart.
	X, Y, PartY float64
	Label       string
}

// Empty reports whether there is nothing to draw.
func (b bar) Empty() bool { return b.total == 0 }

func newChart(name string, period chartRange, bars []bar) chart {
	slot := 100 / float64(len(bars))
	c := chart{Name: name, Bars: bars, Width: 0.8 * slot, Middle: 1}
	for _, b := range bars {
		c.Middle = max(c.Middle, roundUp(b.total/2))
	}
	c.Top = 2 * c.Middle
	y := func(n float64) float64 {
		if n == 0 {
			return 100
		}
		return min(100-100*n/float64(c.Top), 98.5) // a single failure stays visible
	}
	for i := range bars {
		b := &bars[i]
		b.X = float64(i) * slot
		b.Y = y(b.total)
		b.PartY = y(b.part)
		if b.start.Truncate(period.labelEvery).Equal(b.start) {
			b.Label = b.start.UTC().Format(period.layout)
		}
	}
	return c
}

// roundUp rounds n up to a whole number with one significant digit.
func roundUp(n float64) int64 {
	step := math.Pow(10, math.Floor(math.Log10(max(n, 1))))
	return int64(math.Ceil(n/step) * step)
}

func failureChart(period chartRange, buckets []operator.Bucket, subscriber string) chart {
	var bars []bar
	for _, b := range buckets {
		bars = append(bars, bar{
			start: b.Start,
			total: float64(b.Messages),
			part:  float64(b.ForGood),
			Title: fmt.Sprintf("%s: %s set aside, %s requiring action", operator.Time(b.Start), status.Number(b.Messages), status.Number(b.ForGood)),
			Link:  link("./", nil, "subscriber", subscriber, "since", operator.Time(b.Start), "before", operator.Time(b.End)),
		})
	}
	return newChart("Failed messages by the time they were set aside", period, bars)
}

// activityCharts holds the charts that heartbeats provide.
type activityCharts struct {
	Range           string
	Throughput, Lag chart
}

func newActivityCharts(period chartRange, intervals []status.Interval) *activityCharts {
	var throughput, lag []bar
	for _, in := range intervals {
		at := operator.Time(in.Start)
		throughput = append(throughput, bar{
			start: in.Start,
			total: in.Handled + in.Failed,
			part:  in.Failed,
			Title: fmt.Sprintf("%s: %s handled, %s failed", at, status.Rate(in.Handled), status.Rate(in.Failed)),
		})
		lag = append(lag, bar{start: in.Start, total: in.Lag, Title: fmt.Sprintf("%s: %s waiting", at, status.Number(int64(in.Lag)))})
	}
	return &activityCharts{period.Name, newChart("Messages per second", period, throughput), newChart("Messages waiting at the broker", period, lag)}
}
