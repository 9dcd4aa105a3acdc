package operator

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzParseCounted(f *testing.F) {
	for _, text := range []string{"98.4711.1772357400000000-9f3a", "98", "-1.0.1.0", "1.2.3.4.5", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseCounted(text)
		require.Equal(t, err == nil, c.String() == text && c.At.Unix() >= 0)
	})
}
