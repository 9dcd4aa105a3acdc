package otel

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

// selfWrapper has the mistake of returning itself from Unwrap.
type selfWrapper struct{ consumer.Source }

func (w *selfWrapper) Unwrap() consumer.Source { return w }

func TestLagSourceEndsInACycleOfWrappers(t *testing.T) {
	t.Parallel()
	require.Nil(t, lagSource(&selfWrapper{}))
}
