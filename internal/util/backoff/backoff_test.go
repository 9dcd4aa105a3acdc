package backoff

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestExponentialDoublesUpToTheLimit(t *testing.T) {
	for failures, want := range []time.Duration{10, 10, 20, 40, 50, 50} {
		require.Equal(t, want, Exponential(10, 50, failures))
	}
	require.EqualValues(t, int64(math.MaxInt64), Exponential(1, math.MaxInt64, math.MaxInt))
	require.EqualValues(t, 5, Exponential(10, 5, 1))
}

func TestJitteredIsAtLeastHalf(t *testing.T) {
	seen := map[time.Duration]bool{}
	for range 1000 {
		seen[Jittered(1, 100, 3)] = true
	}
	require.Equal(t, map[time.Duration]bool{2: true, 3: true, 4: true}, seen)
}

func TestBetweenIncludesBothEnds(t *testing.T) {
	seen := map[time.Duration]bool{}
	for range 1000 {
		seen[Between(3, 5)] = true
	}
	require.Equal(t, map[time.Duration]bool{3: true, 4: true, 5: true}, seen)
	require.EqualValues(t, 5, Between(5, 3))
	require.GreaterOrEqual(t, Between(0, math.MaxInt64), time.Duration(0))
}
