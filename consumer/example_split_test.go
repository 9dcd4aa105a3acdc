package consumer_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
)

func ExampleSplit() {
	broker := memory.New()
	broker.Publish(&consumer.Message{ID: "order-1", Key: []byte("acme")})

	shards, shardOf := []string{"eu", "us"}, map[string]string{"acme": "us"}
	split := consumer.Split(broker, shards, func(m *consumer.Message) (string, error) {
		return shardOf[string(m.Key)], nil
	})

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var runners []consumer.Runnable
	for _, shard := range shards {
		runner, err := consumer.New(consumer.Config[*Tx]{
			Subscriber: "billing", Source: split.Source(shard), Logger: slog.New(slog.DiscardHandler),
			Inbox: newInbox(), // inbox.NewWithConfig with the shard's pool
			Handler: consumer.HandlerFunc[*Tx](func(_ context.Context, _ *Tx, m *consumer.Message) error {
				fmt.Println(m.ID, "is handled in", shard)
				stop()
				return nil
			}),
		})
		if err != nil {
			log.Fatal(err)
		}
		runners = append(runners, runner)
	}
	if err := consumer.RunAll(ctx, runners...); err != nil {
		log.Fatal(err)
	}
	// Output: order-1 is handled in us
}
