package turns

import (
	"errors"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRunAlternatesAndDropsTheWarmUp(t *testing.T) {
	t.Parallel()
	const rounds = 60
	var order []string
	rates, err := Run(rounds, []string{"a", "b"}, func(name string) (float64, error) {
		round := len(order) / 2
		order = append(order, name)
		return float64(round), nil
	})
	require.NoError(t, err)
	require.Len(t, rates["a"], rounds)
	require.Equal(t, rates["a"], rates["b"], "each has one turn in each round")
	require.EqualValues(t, WarmUp, rates["a"][0])
	first := map[string]bool{}
	for i := 0; i < len(order); i += 2 {
		first[order[i]] = true
	}
	require.Len(t, first, 2, "each begins some rounds")
}

func TestRunReturnsErrors(t *testing.T) {
	t.Parallel()
	fail := func(string) (float64, error) { return 0, errors.New("timeout") }
	_, err := Run(2, []string{"a"}, fail)
	require.EqualError(t, err, "a: timeout")
	_, err = Run(1, []string{"a"}, fail)
	require.ErrorContains(t, err, "at least 2 rounds")
}

// The speed of the simulated machine varies far more than the contenders differ.
func TestIntervalContainsTheTrueRatioIn95PercentOfRuns(t *testing.T) {
	t.Parallel()
	const runs, truth = 4000, 1.2
	random := rand.New(rand.NewPCG(1, 2))
	noise := func(deviation float64) float64 { return math.Exp(deviation * random.NormFloat64()) }
	for _, rounds := range []int{2, 5, 9, 30} {
		var contained, width float64
		for range runs {
			rates := Rates{}
			for range rounds {
				machine := noise(1)
				rates["a"] = append(rates["a"], truth*machine*noise(0.1))
				rates["b"] = append(rates["b"], machine*noise(0.1))
			}
			ratio := rates.Ratio("a", "b")
			if ratio.Low <= truth && truth <= ratio.High {
				contained++
			}
			width += ratio.High - ratio.Low
		}
		require.InDelta(t, 0.95, contained/runs, 0.015, "%d rounds", rounds)
		if rounds == 30 {
			require.Less(t, width/runs, 0.15, "the machine's speed cancels out")
		}
	}
}

func TestRatioText(t *testing.T) {
	t.Parallel()
	for want, ratio := range map[string]Ratio{
		"1.22 (1.18 to 1.27)":                     {1.222, 1.188, 1.261},
		"0.69 (0.65 to 0.73)":                     {0.69, 0.655, 0.725},
		"17.1 (15.4 to 18.5)":                     {17.14, 15.43, 18.47},
		"no measurable difference (0.97 to 1.20)": {1.08, 0.975, 1.195},
		"no measurable difference (1.00 to 1.04)": {1.02, 1.004, 1.036},
	} {
		require.Equal(t, want, ratio.String())
	}
}
