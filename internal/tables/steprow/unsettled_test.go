package steprow

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStoredStopsKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	require.Zero(t, ParseStop("no such account"))
	require.Equal(t, Stop{Uncertain: true}, ParseStop(`step "charge": the outcome of the call is unknown: search`))

	s := ParseStop(`step "charge": the stored result does not fit the type main.Charge: no "id"; resolve the step with a result of the form {"id":""}`)
	require.True(t, s.Misfit)
	require.Equal(t, `main.Charge, of the form {"id":""}`, s.Expected)
	require.True(t, s.NamesMisfit("charge"))
	require.False(t, s.NamesMisfit("id"))
}

func FuzzParseStop(f *testing.F) {
	f.Add("", "")
	f.Add(MisfitText, ShapeText)
	f.Fuzz(func(t *testing.T, before, after string) {
		require.True(t, ParseStop(before+UncertainText+after).Uncertain, "a handler may wrap the error")
		require.True(t, ParseStop(before+MisfitText+after).Misfit)
	})
}
