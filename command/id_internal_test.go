package command

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/tracing/origin"
)

// Guarantee: Q2.
func TestGoldenIDsOfKeysWithALifetime(t *testing.T) {
	t.Parallel()
	charge := (&Queue{Name: "orders"}).Command("charge", NoKey[string])
	noon := time.Date(2027, 1, 13, 12, 0, 0, 0, time.UTC)
	idOf := func(lifetime time.Duration, expires time.Time) string {
		o := origin.OfRequest("ann", "pay", "key-1")
		o.KeyLifetime = lifetime
		o.KeyExpires = expires
		return charge.derivedID(o)
	}
	require.Equal(t, "charge/8c5af019-7a33-8c17-b5b6-1f32ec6dfde8", idOf(time.Hour, noon))
	require.Equal(t, "charge/8c5af019-7a33-8c17-b5b6-1f32ec6dfde8", idOf(time.Hour, noon.Add(time.Hour-time.Nanosecond)))
	require.Equal(t, "charge/241af634-a323-88dc-a889-0603507d4954", idOf(time.Hour, noon.Add(time.Hour)))
	require.Equal(t, "charge/e2a76f60-4062-8f26-a53a-a2e1afb27c12", idOf(90*24*time.Hour-time.Second, noon))
	require.Equal(t, "charge/622d789b-572c-8d72-ba25-9fd4dc5252bc", idOf(90*24*time.Hour, noon), "the default has no period")
}
