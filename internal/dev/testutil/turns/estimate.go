package turns

import (
	"fmt"
	"math"
)

// Estimate is a geometric mean with its 95% confidence interval.
//
// A median would ignore a cost that falls into few turns, such as a periodic write. An arithmetic mean
// would be dominated by one stalled turn, and would change with the choice of the baseline.
type Estimate struct {
	Value float64 `json:"value"`
	Low   float64 `json:"low"`
	High  float64 `json:"high"`
}

// estimate applies Student's t interval to the logarithms of at least [MinRounds] positive samples.
func estimate(samples []float64) Estimate {
	n := float64(len(samples))
	var mean, variance float64
	for _, sample := range samples {
		mean += math.Log(sample) / n
	}
	for _, sample := range samples {
		deviation := math.Log(sample) - mean
		variance += deviation * deviation / (n - 1)
	}
	margin := studentT(len(samples)-1) * math.Sqrt(variance/n)
	return Estimate{Value: math.Exp(mean), Low: math.Exp(mean - margin), High: math.Exp(mean + margin)}
}

// studentT returns the 97.5th percentile of Student's t distribution, to within 0.2%.
func studentT(degreesOfFreedom int) float64 {
	table := [...]float64{1: 12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365}
	if degreesOfFreedom < len(table) {
		return table[degreesOfFreedom]
	}
	n := float64(degreesOfFreedom)
	return 1.960 + 2.372/n + 2.823/(n*n) // the series in 1/n around the normal distribution
}

// Ratio is an [Estimate] of one rate divided by another.
type Ratio Estimate

// String returns a text such as "1.22 (1.18 to 1.26)". If the ratio is not [Ratio.Measurable], the text
// is like "no measurable difference (0.97 to 1.04)".
func (r Ratio) String() string {
	low, high, decimals := r.rounded()
	interval := fmt.Sprintf("(%.*f to %.*f)", decimals, low, decimals, high)
	if !r.Measurable() {
		return "no measurable difference " + interval
	}
	return fmt.Sprintf("%.*f %s", decimals, r.Value, interval)
}

// Measurable reports whether the printed interval excludes 1. Otherwise the value is indistinguishable from noise.
func (r Ratio) Measurable() bool {
	low, high, _ := r.rounded()
	return low > 1 || high < 1
}

// rounded rounds the interval outward, so that it claims no more than was measured.
func (r Ratio) rounded() (low, high float64, decimals int) {
	decimals = 2
	if r.Value >= 10 {
		decimals = 1
	}
	scale := math.Pow10(decimals)
	return math.Floor(r.Low*scale) / scale, math.Ceil(r.High*scale) / scale, decimals
}
