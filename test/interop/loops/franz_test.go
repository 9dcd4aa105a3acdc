package loops

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/brokers/push"
	"github.com/ackafter/ackafter/consumer"
)

func franzBefore(ctx context.Context, client *kgo.Client, process processFunc) error {
	for {
		fetches := client.PollRecords(ctx, 5000)
		if err := fetches.Err(); err != nil {
			return err
		}
		for r := range fetches.RecordsAll() {
			if err := process(ctx, r.Value); err != nil {
				return err
			}
		}
		_ = client.CommitUncommittedOffsets(ctx)
		client.AllowRebalance()
	}
}

func franzAfter(ctx context.Context, client *kgo.Client, src *push.Source) error {
	for {
		fetches := client.PollRecords(ctx, 5000)
		if err := fetches.Err(); err != nil {
			return err
		}
		var ms []*consumer.Message
		for r := range fetches.RecordsAll() {
			m := &consumer.Message{Topic: r.Topic, Key: r.Key, Body: r.Value, Time: r.Timestamp}
			m.Position = fmt.Sprintf("%s/%d@%d", r.Topic, r.Partition, r.Offset) // for consumer.PositionID
			for _, h := range r.Headers {
				m.Headers = append(m.Headers, consumer.Header(h))
			}
			ms = append(ms, m)
		}
		if err := src.Deliver(ctx, ms...); err != nil {
			return err // the next commit would skip these records
		}
		_ = client.CommitUncommittedOffsets(ctx)
		client.AllowRebalance()
	}
}
