// Package turns compares the speed of several implementations on a machine whose own speed varies.
//
// The contenders take short turns. In each round, every contender has one turn, in random order, so all
// of them meet nearly the same disk and CPU. Each round gives one ratio between two contenders, and the
// spread of those ratios gives a confidence interval. bench/README.md describes the method for users.
package turns

import (
	"fmt"
	"math/rand/v2"
)

// WarmUp is the number of rounds that [Run] adds at the beginning and does not record.
const WarmUp = 1

// MinRounds is the smallest number of rounds that gives an interval.
const MinRounds = 2

// Rates maps the name of each contender to its operations per second in each round.
type Rates map[string][]float64

// Run calls turn for each name in each round, one call at a time, and stops at the first error.
// turn returns operations per second, and leaves its own preparation out of that figure.
func Run(rounds int, names []string, turn func(name string) (float64, error)) (Rates, error) {
	if rounds < MinRounds {
		return nil, fmt.Errorf("an interval needs at least %d rounds, not %d", MinRounds, rounds)
	}
	rates := Rates{}
	for round := range WarmUp + rounds {
		// In a fixed order, one contender would always pay for the background work of its predecessor.
		for _, i := range rand.Perm(len(names)) {
			name := names[i]
			rate, err := turn(name)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			if round >= WarmUp {
				rates[name] = append(rates[name], rate)
			}
		}
	}
	return rates, nil
}

// Rate estimates the operations per second of a contender.
func (r Rates) Rate(name string) Estimate { return estimate(r[name]) }

// Ratio estimates the rate of name divided by the rate of baseline, from their ratio within each round.
func (r Rates) Ratio(name, baseline string) Ratio {
	ratios := make([]float64, len(r[name]))
	for round := range ratios {
		ratios[round] = r[name][round] / r[baseline][round]
	}
	return Ratio(estimate(ratios))
}
