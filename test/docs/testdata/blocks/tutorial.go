// Package blocks has the Go blocks of docs/tutorial.md that no test contains.
package blocks

import (
	"log"
	"os"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
)

func _() consumer.Source {
	source := rabbitmq.Queue(os.Getenv("AMQP_URL"), "payments")
	return source
}

func _(app *ackafter.App) {
	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{URL: os.Getenv("AMQP_URL")})
	if err != nil {
		log.Fatal(err)
	}
	app.Publish(publisher)
}
