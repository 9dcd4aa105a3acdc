package memory_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
)

func TestCanceledDeadLetterIsNotConfirmed(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, memory.New().DeadLetter().Publish(ctx, consumer.Failure{Message: &consumer.Message{}}), context.Canceled)
}
