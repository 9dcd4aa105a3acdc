package loops

import (
	"context"
	"fmt"

	"github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/brokers/push"
	"github.com/ackafter/ackafter/consumer"
)

func kafkaGoBefore(ctx context.Context, reader *kafka.Reader, process processFunc) error {
	for {
		r, err := reader.FetchMessage(ctx)
		if err != nil {
			return err
		}
		if err := process(ctx, r.Value); err != nil {
			return err
		}
		_ = reader.CommitMessages(ctx, r) // a failure only causes duplicates
	}
}

func kafkaGoAfter(ctx context.Context, reader *kafka.Reader, src *push.Source) error {
	for {
		r, err := reader.FetchMessage(ctx)
		if err != nil {
			return err
		}
		m := &consumer.Message{Topic: r.Topic, Key: r.Key, Body: r.Value, Time: r.Time}
		m.Position = fmt.Sprintf("%s/%d@%d", r.Topic, r.Partition, r.Offset) // for consumer.PositionID
		for _, h := range r.Headers {
			m.Headers = append(m.Headers, consumer.Header(h))
		}
		if err := src.Deliver(ctx, m); err != nil {
			return err
		}
		_ = reader.CommitMessages(ctx, r) // a failure only causes duplicates
	}
}
