package sqs

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awssqs "github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/leasetest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

var elasticMQ = leasetest.Emulator{Start: servers.StartElasticMQ}

func TestMain(m *testing.M) { elasticMQ.Main(m) }

// kinds has the name suffix of each kind of queue.
var kinds = map[string]string{"standard": "", "fifo": ".fifo"}

func address(t *testing.T) string {
	address, err := elasticMQ.Address(t)
	servers.Require(t, err)
	return address
}

// newClient reads no configuration, credentials or instance metadata.
func newClient(t *testing.T, address string) *awssqs.Client {
	transport := &http.Transport{MaxIdleConnsPerHost: 16}
	t.Cleanup(transport.CloseIdleConnections)
	return awssqs.New(awssqs.Options{
		Region: "elasticmq", BaseEndpoint: aws.String("http://" + address), HTTPClient: &http.Client{Transport: transport},
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: "dummy", SecretAccessKey: "dummy"}, nil
		}),
	})
}

// intercept returns a client that lets respond answer requests with the input In. If both of its
// results are nil, the request goes to the emulator.
func intercept[In, Out any](client *awssqs.Client, respond func(*In) (*Out, error)) *awssqs.Client {
	step := middleware.InitializeMiddlewareFunc(rand.Text(), func(ctx context.Context, in middleware.InitializeInput,
		next middleware.InitializeHandler) (middleware.InitializeOutput, middleware.Metadata, error) {
		if input, ok := in.Parameters.(*In); ok {
			if out, err := respond(input); out != nil || err != nil {
				return middleware.InitializeOutput{Result: out}, middleware.Metadata{}, asResponse(err)
			}
		}
		return next.HandleInitialize(ctx, in)
	})
	return awssqs.New(client.Options(), awssqs.WithAPIOptions(func(s *middleware.Stack) error { return s.Initialize.Add(step, middleware.Before) }))
}

type testQueue struct {
	t         *testing.T
	client    *awssqs.Client
	name, url string
}

func newQueue(t *testing.T, suffix string) *testQueue {
	q := &testQueue{t: t, client: newClient(t, address(t)), name: rand.Text() + suffix}
	q.create()
	return q
}

func (q *testQueue) create() {
	in := &awssqs.CreateQueueInput{QueueName: &q.name}
	if isFIFO(q.name) {
		in.Attributes = map[string]string{"FifoQueue": "true"}
	}
	out, err := q.client.CreateQueue(q.t.Context(), in)
	require.NoError(q.t, err)
	q.url = *out.QueueUrl
}

func (q *testQueue) attributes() map[string]string {
	out, err := q.client.GetQueueAttributes(q.t.Context(), &awssqs.GetQueueAttributesInput{QueueUrl: &q.url, AttributeNames: []types.QueueAttributeName{"All"}})
	require.NoError(q.t, err)
	return out.Attributes
}

// counts returns the numbers of waiting and hidden messages. The emulator counts a message as delayed during
// the millisecond in which it has arrived.
func (q *testQueue) counts() [2]int {
	attributes := q.attributes()
	count := func(name string) int {
		n, err := strconv.Atoi(attributes[name])
		require.NoError(q.t, err)
		return n
	}
	waiting := count("ApproximateNumberOfMessages") + count("ApproximateNumberOfMessagesDelayed")
	return [2]int{waiting, count("ApproximateNumberOfMessagesNotVisible")}
}

func (q *testQueue) deadLetterTo(dead *testQueue, maxReceiveCount int) {
	policy := fmt.Sprintf(`{"deadLetterTargetArn":%q,"maxReceiveCount":"%d"}`, dead.attributes()["QueueArn"], maxReceiveCount)
	_, err := q.client.SetQueueAttributes(q.t.Context(), &awssqs.SetQueueAttributesInput{QueueUrl: &q.url, Attributes: map[string]string{"RedrivePolicy": policy}})
	require.NoError(q.t, err)
}

func (q *testQueue) source(cfg Config) *Source {
	cfg.Client, cfg.Queue, cfg.WaitTime = q.client, q.name, time.Second
	cfg.Logger = slog.New(slog.NewTextHandler(q.t.Output(), nil))
	s, err := New(cfg)
	require.NoError(q.t, err)
	return s
}

func (q *testQueue) send(id string) {
	require.Nil(q.t, newPublisher(q.t, q.client).Publish(q.t.Context(), []*consumer.Message{message(q.url, "key", id)}))
}

func message(topic, key, id string) *consumer.Message {
	return &consumer.Message{ID: id, Topic: topic, Key: []byte(key), Body: []byte(id)}
}

func newPublisher(t *testing.T, client *awssqs.Client) *Publisher {
	p, err := NewPublisher(PublisherConfig{Client: client, Base64: true})
	require.NoError(t, err)
	return p
}

// asResponse wraps an API error as the SDK does when SQS has responded with it.
func asResponse(err error) error {
	if !errors.As(err, new(smithy.APIError)) {
		return err
	}
	return &smithyhttp.ResponseError{Response: &smithyhttp.Response{Response: &http.Response{StatusCode: http.StatusBadRequest}}, Err: err}
}
