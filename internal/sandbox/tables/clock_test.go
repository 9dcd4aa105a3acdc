package tables

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMayDiffer(t *testing.T) {
	t.Parallel()
	now := time.Date(2025, 10, 11, 12, 30, 15, 0, time.UTC)
	text, key := Column{Type: "text"}, Column{Type: "text", Key: true}
	for _, c := range []struct {
		column Column
		value  string
		want   bool
	}{
		{text, "1760185815", true},
		{key, "1760185815", false},
		{key, "payment/2025-10-11T12:30:15Z", false},
		{Column{Type: "timestamp with time zone"}, "2025-10-12 12:30:15+00", true},
		{Column{Type: "date", Key: true}, "2025-10-12", false},
		{key, "0199d2c4-0000-7000-8000-000000000000", true},
		{key, "01J9Z5K0W5Q4S1V7T3M2N8R6XY", true},
		{text, "17", false},
		{key, "x7Fa", false},
	} {
		require.Equal(t, c.want, MayDiffer(c.column, c.value, now, now), "%+v", c)
	}
}
