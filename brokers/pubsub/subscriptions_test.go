package pubsub

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSubscriptionsAreEqualOnlyForOneSubscription(t *testing.T) {
	t.Parallel()
	client := newClient(t, "127.0.0.1:1") // never called
	payments := newSource(t, client, "payments").Subscriptions()
	require.Equal(t, payments, newSource(t, client, "projects/dummy/subscriptions/payments").Subscriptions())
	require.NotEqual(t, payments, newSource(t, client, "refunds").Subscriptions())
}
