package webhook

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

func TestPanicInLookupConfirmsNothing(t *testing.T) {
	t.Parallel()
	p, err := NewPublisher(PublisherConfig{Lookup: func(context.Context, *consumer.Message) (Receiver, error) { panic("no receiver") }})
	require.NoError(t, err)
	defer p.Close()
	require.ErrorContains(t, errors.Join(p.Publish(t.Context(), []*consumer.Message{{ID: "1"}})...), "no receiver")
}
