package sqs

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awssqs "github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/storedtest"
)

func TestStoredMessageReadsLikeALiveOne(t *testing.T) {
	t.Parallel()
	storedtest.Run(t, storedtest.Subject{
		New: func(t *testing.T) brokertest.Harness {
			q := newQueue(t, ".fifo")
			return brokertest.Harness{Source: q.source(Config{}), Publish: q.produce}
		},
		OwnID: AssignedID,
	})
}

func TestStoredNotificationReadsLikeALiveOne(t *testing.T) {
	t.Parallel()
	storedtest.Run(t, storedtest.Subject{
		New: func(t *testing.T) brokertest.Harness {
			q := newQueue(t, "")
			return brokertest.Harness{Source: q.source(Config{}), Publish: q.notify}
		},
		OwnID: AssignedID,
		Raw: func(m *consumer.Message) string {
			raw := m.Raw.(*types.Message)
			var e envelope
			err := json.Unmarshal([]byte(*raw.Body), &e)
			return fmt.Sprintln(*raw.MessageId, raw.Attributes, e, err)
		},
	})
}

// envelope is the body that SNS sends to a queue without raw delivery.
type envelope struct {
	Type              string
	MessageID         string `json:"MessageId"`
	TopicArn, Subject string
	Message           string
	MessageAttributes map[string]envelopeAttribute
}

type envelopeAttribute struct{ Type, Value string }

// notify sends each message in an envelope.
func (q *testQueue) notify(ctx context.Context, ms ...*consumer.Message) error {
	for _, m := range ms {
		e := envelope{
			Type:              "Notification",
			MessageID:         "notification-of-" + m.ID,
			TopicArn:          "arn:aws:sns:eu-west-1:1:refunds",
			Subject:           "Refund",
			Message:           string(m.Body),
			MessageAttributes: map[string]envelopeAttribute{},
		}
		for _, h := range m.Headers {
			e.MessageAttributes[h.Key] = envelopeAttribute{Type: "String", Value: string(h.Value)}
		}
		body, err := json.Marshal(e)
		if err != nil {
			return err
		}
		if _, err := q.client.SendMessage(ctx, &awssqs.SendMessageInput{QueueUrl: &q.url, MessageBody: aws.String(string(body))}); err != nil {
			return err
		}
	}
	return nil
}
