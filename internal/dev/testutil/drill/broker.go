package drill

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
)

// broker abstracts RabbitMQ, Kafka and the outbox for a drill.
type broker interface {
	// variable names the environment variable with the broker's address.
	variable() string
	// open creates an empty queue of this name.
	open(ctx context.Context, c Config, name string) (queue, error)
	// source returns a worker's source, sized for batches of maxBatch.
	source(c Config, name string, maxBatch int) (consumer.Source, error)
	// publisher sends events to the queues that their topics name.
	publisher(c Config) (brokers.Publisher, error)
	// messageID extracts the order ID that queue.publish set.
	messageID(*consumer.Message) (string, error)
}

// queue is the parent's side of a queue. It reconnects automatically and is not safe for concurrent use.
type queue interface {
	// publish returns once the broker has confirmed every order.
	publish(ctx context.Context, orders []Order) error
	// state returns the numbers of ready messages and of consumers. Without consumers, none are in flight.
	state(ctx context.Context) (ready, consumers int, err error)
	// delete removes the queue, reconnecting if necessary, and closes the connection.
	delete(ctx context.Context) error
}

// reconnectLimit is short, so that workers resume soon after a broker restart.
const reconnectLimit = 2 * time.Second

var knownBrokers = map[string]broker{"kafka": apacheKafka{}, "rabbitmq": rabbitMQ{}, BrokerLocal: localOutbox{}}

func brokerNamed(name string) (broker, error) {
	b, ok := knownBrokers[name]
	if !ok {
		return nil, fmt.Errorf("unknown broker %q: there is %s", name, BrokerNames())
	}
	return b, nil
}

// BrokerNames lists the valid values of Config.Broker.
func BrokerNames() string {
	return strings.Join(slices.Sorted(maps.Keys(knownBrokers)), ", ")
}

// BrokerVariable names the environment variable with the address of a broker.
func BrokerVariable(name string) (string, error) {
	b, err := brokerNamed(name)
	if err != nil {
		return "", err
	}
	return b.variable(), nil
}
