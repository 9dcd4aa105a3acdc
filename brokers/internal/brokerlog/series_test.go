package brokerlog

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSeriesLogsAtMostTwice(t *testing.T) {
	t.Parallel()
	const outage, rejection = false, true
	for name, c := range map[string]struct {
		failures []bool
		logged   []int
	}{
		"outage":                   {[]bool{outage, outage, outage}, []int{0}},
		"rejection":                {[]bool{rejection, outage, rejection}, []int{0}},
		"outage, then a rejection": {[]bool{outage, outage, rejection, outage, rejection}, []int{0, 2}},
	} {
		var series Series
		require.False(t, series.Begun(), name)
		var logged []int
		for i, needsOperator := range c.failures {
			isNews := series.Add(needsOperator)
			if isNews {
				logged = append(logged, i)
			}
		}
		require.Equal(t, c.logged, logged, name)
		require.True(t, series.Begun(), name)
	}
}
