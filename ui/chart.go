package ui

import (
	"fmt"
	"math"
	"time"

	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/operator/status"
)

// chartRange is a period that the overview can show.
type chartRange struct {
	Name       string
	width      time.Duration // of a bar
	unit       string        // the width in words
	bars       int
	labelEvery time.Duration
	layout     string
}

const day = 24 * time.Hour

func chartRanges() []chartRange {
	return []chartRange{
		{"1h", time.Minute, "minute", 60, 15 * time.Minute, "15:04"},
		{"24h", 30 * time.Minute, "30 minutes", 48, 6 * time.Hour, "15:04"},
		{"7d", 3 * time.Hour, "3 hours", 56, 2 * day, "Jan 2"},
		{"30d", day, "day", 30, 7 * day, "Jan 2"},
	}
}

// chart is a stacked bar chart. Its coordinates are percentages, so that it scales without scripts.
type chart struct {
	Name string
	None string // is shown instead of a chart without values
	Bars []bar

	// Set by scaled.
	Empty       bool
	Width       float64 // of a bar
	Top, Middle string  // labels of the grid lines
}

// bar has a total, of which a part is highlighted.
type bar struct {
	start       time.Time
	total, part float64
	Title, Link string

	// Set by scaled.
	X, Y, PartY float64
	Label       string
}

// Empty reports whether there is nothing to draw.
func (b bar) Empty() bool { return b.total == 0 }

// An axis rounds half of the greatest value up to the middle grid line, and formats the values of grid lines.
type axis func(half float64) (middle float64, format func(float64) string)

// scaled returns c with its coordinates and labels.
func (c chart) scaled(period chartRange, values axis) chart {
	var greatest float64
	for _, b := range c.Bars {
		greatest = max(greatest, b.total)
	}
	middle, format := values(greatest / 2)
	top := 2 * middle
	slot := 100 / float64(len(c.Bars))
	c.Empty = greatest == 0
	c.Width = 0.8 * slot
	c.Top = format(top)
	c.Middle = format(middle)
	y := func(n float64) float64 {
		if n == 0 {
			return 100
		}
		return min(100-100*n/top, 98.5) // a single failure stays visible
	}
	for i := range c.Bars {
		b := &c.Bars[i]
		b.X = float64(i) * slot
		b.Y = y(b.total)
		b.PartY = y(b.part)
		if b.start.Truncate(period.labelEvery).Equal(b.start) {
			b.Label = b.start.UTC().Format(period.layout)
		}
	}
	return c
}

func countAxis(half float64) (middle float64, format func(float64) string) {
	return roundUp(half), func(n float64) string { return status.Number(int64(n)) }
}

// roundUp rounds n up to a positive whole number with one significant digit.
func roundUp(n float64) float64 {
	n = max(n, 1)
	step := math.Pow(10, math.Floor(math.Log10(n)))
	return math.Ceil(n/step) * step
}

func failureChart(period chartRange, buckets []operator.Bucket, subscriber string) chart {
	c := chart{Name: "Failed messages by the time they were set aside", None: "These messages were set aside before this period."}
	for _, b := range buckets {
		c.Bars = append(c.Bars, bar{
			start: b.Start,
			total: float64(b.Messages),
			part:  float64(b.ForGood),
			Title: fmt.Sprintf("%s: %s set aside, %s requiring action", operator.Time(b.Start), status.Number(b.Messages), status.Number(b.ForGood)),
			Link:  link("./", nil, "subscriber", subscriber, "since", operator.Time(b.Start), "before", operator.Time(b.End)),
		})
	}
	return c.scaled(period, countAxis)
}
