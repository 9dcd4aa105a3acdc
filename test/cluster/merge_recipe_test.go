package cluster

import (
	"context"
	"fmt"
	"hash/crc32"
	"math/rand/v2"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
)

// This file has the blocks of "One replica is too slow, and you need order" in docs/rabbitmq-runbook.md.

func publishAsDocumented(app *ackafter.App, url, exchange string, queueCount int) error {
	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{
		URL:      url,
		Exchange: exchange,
		RoutingKey: func(m *consumer.Message) string {
			return fmt.Sprint(m.Topic, ".", crc32.ChecksumIEEE(m.Key)%uint32(queueCount))
		},
	})
	if err != nil {
		return err
	}
	app.Publish(publisher)
	return nil
}

type bookFunc = func(ctx context.Context, tx pgx.Tx, round int) error

// The parameter rand replaces the package, so that a test can repeat its priorities.
func consumeAsDocumented(app *ackafter.App, url, exchange, name string, queueCount int, rand *rand.Rand, book bookFunc) error {
	var queues []*rabbitmq.Source
	for i, priority := range rand.Perm(queueCount) {
		queue, err := rabbitmq.New(rabbitmq.Config{
			URL:               url,
			Queue:             fmt.Sprint(name, ".", i),
			ConsumerArguments: amqp.Table{"x-priority": priority},
			Declare: &rabbitmq.Topology{
				Type:               amqp.QueueTypeQuorum,
				DeliveryLimit:      50,
				DeadLetterExchange: name + ".dead",
				Arguments: amqp.Table{
					"x-single-active-consumer": true,
					"x-dead-letter-strategy":   "at-least-once",
					"x-overflow":               "reject-publish",
				},
				Bindings: []rabbitmq.Binding{{Exchange: exchange, RoutingKey: fmt.Sprint("orders.", i)}},
			},
		})
		if err != nil {
			return err
		}
		queues = append(queues, queue)
	}
	app.Consume(ackafter.Consumer{Name: name, Source: rabbitmq.Merge(queues...), Handler: consumer.JSON(book), Workers: 10})
	return nil
}
