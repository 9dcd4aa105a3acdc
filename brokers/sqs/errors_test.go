package sqs

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awssqs "github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

func TestFailureToObtainCredentialsIsAnOutage(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(server.Close)
	queue := server.URL + "/1/orders"
	response := &smithyhttp.Response{Response: &http.Response{StatusCode: http.StatusForbidden}}
	for name, cause := range map[string]error{
		"denied by STS": &smithy.OperationError{ServiceID: "STS", OperationName: "AssumeRole",
			Err: &smithyhttp.ResponseError{Response: response, Err: &smithy.GenericAPIError{Code: "AccessDenied"}}},
		"a code that SQS also uses": &smithy.GenericAPIError{Code: "InvalidParameterValue"},
		"a missing file":            errors.New("no token file"),
	} {
		provider := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) { return aws.Credentials{}, cause })
		client := awssqs.New(awssqs.Options{Region: "local", BaseEndpoint: &server.URL, Credentials: provider, RetryMaxAttempts: 1})

		source, err := New(Config{Client: client, Queue: queue})
		require.NoError(t, err)
		require.ErrorIs(t, source.Check(t.Context(), consumer.Plan{Warn: func(string) {}}), consumer.ErrOutage, name)

		publisher, err := NewPublisher(PublisherConfig{Client: client})
		require.NoError(t, err)
		results := publisher.Publish(t.Context(), []*consumer.Message{{ID: "id", Topic: queue, Body: []byte("x")}})
		require.ErrorIs(t, errors.Join(results...), consumer.ErrOutage, name)
	}
}
