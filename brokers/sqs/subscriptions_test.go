package sqs

import (
	"testing"

	awssqs "github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/stretchr/testify/require"
)

func TestSubscriptionsAreEqualOnlyForOneQueue(t *testing.T) {
	t.Parallel()
	of := func(client *awssqs.Client, queue string) []string {
		source, err := New(Config{Client: client, Queue: queue})
		require.NoError(t, err)
		return source.Subscriptions()
	}
	first := awssqs.New(awssqs.Options{})
	second := awssqs.New(awssqs.Options{})
	const url = "http://127.0.0.1/1/payments"
	require.Equal(t, of(first, url), of(second, url))
	require.Equal(t, of(first, "payments"), of(first, "payments"))
	require.NotEqual(t, of(first, "payments"), of(first, "refunds"))
	require.NotEqual(t, of(first, "payments"), of(second, "payments"), "the clients may use different accounts")
}
