package rabbitmq

import (
	"errors"
	"fmt"
	"maps"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter/internal/util/validate"
)

// Topology describes the queue for Config.Declare. The queue is durable, and neither exclusive nor
// auto-delete. An existing queue with different settings is an error. Exchanges are never declared.
type Topology struct {
	// Type is amqp091.QueueTypeQuorum or amqp091.QueueTypeClassic. Empty
	// means the default of the vhost.
	Type string
	// DeadLetterExchange receives messages that expire or exceed the delivery limit. Empty means
	// that the broker discards them. The source warns whenever it connects and finds the exchange
	// missing. To lose none, also set x-dead-letter-strategy to at-least-once and x-overflow to
	// reject-publish in Arguments.
	DeadLetterExchange string
	// DeadLetterRoutingKey replaces the routing key of those messages. Empty keeps the original.
	DeadLetterRoutingKey string
	// DeliveryLimit is how often a quorum queue delivers a message again
	// before it drops it. Zero means the broker's default: 20 since RabbitMQ
	// 4.0, none before. Negative means no limit, on every version.
	DeliveryLimit int
	// ConsumerTimeout is how long the broker waits for an acknowledgement
	// from a consumer of this queue, since RabbitMQ 3.12. Zero means the
	// broker's own setting. From 4.3 on only quorum queues have such a limit,
	// and other queues are declared without it.
	ConsumerTimeout time.Duration
	// Arguments are further arguments of the queue, such as x-max-length.
	// Nil means none.
	Arguments amqp.Table
	// Bindings bind the queue to exchanges, which must exist. Nil means that
	// it is reached only through the default exchange, by its name.
	Bindings []Binding
}

// Binding routes messages from an exchange to the queue.
type Binding struct {
	Exchange   string     // the exchange; it must exist
	RoutingKey string     // the routing key or pattern; some exchanges use none
	Arguments  amqp.Table // what a headers exchange matches; nil means none
}

// Queue arguments that have a field in Topology.
const (
	argDeadLetterExchange   = "x-dead-letter-exchange"
	argDeadLetterRoutingKey = "x-dead-letter-routing-key"
	argDeliveryLimit        = "x-delivery-limit"
)

// arguments returns the arguments of queue.declare.
func (t *Topology) arguments() amqp.Table {
	args := widenInts(t.Arguments)
	maps.Copy(args, t.fieldArguments())
	return args
}

// widenInts returns a copy of t in which each int that exceeds 32 bits is an int64. The client
// truncates an int to 32 bits, which would turn a limit of 5 GB into 0.7 GB.
func widenInts(t amqp.Table) amqp.Table {
	args := make(amqp.Table, len(t))
	for name, value := range t {
		if n, ok := value.(int); ok && int(int32(n)) != n {
			value = int64(n)
		}
		args[name] = value
	}
	return args
}

func (t *Topology) fieldArguments() amqp.Table {
	args := amqp.Table{}
	if t.Type != "" {
		args[amqp.QueueTypeArg] = t.Type
	}
	if t.DeadLetterExchange != "" {
		args[argDeadLetterExchange] = t.DeadLetterExchange
	}
	if t.DeadLetterRoutingKey != "" {
		args[argDeadLetterRoutingKey] = t.DeadLetterRoutingKey
	}
	if t.DeliveryLimit != 0 {
		args[argDeliveryLimit] = int64(max(t.DeliveryLimit, -1))
	}
	if t.ConsumerTimeout != 0 {
		args[amqp.ConsumerTimeoutArg] = t.ConsumerTimeout.Milliseconds()
	}
	return args
}

func (t *Topology) validate() error {
	v := &validate.Errors{Prefix: "rabbitmq: Config.Declare."}
	if t.Type != "" && t.Type != amqp.QueueTypeClassic && t.Type != amqp.QueueTypeQuorum {
		v.Addf("Type is %q: it must be %q or %q", t.Type, amqp.QueueTypeClassic, amqp.QueueTypeQuorum)
	}
	if t.Arguments[amqp.QueueTypeArg] == amqp.QueueTypeStream {
		v.Addf("Arguments makes the queue a stream, which cannot be consumed")
	}
	if t.DeadLetterRoutingKey != "" && t.DeadLetterExchange == "" {
		v.Addf("DeadLetterRoutingKey needs a DeadLetterExchange")
	}
	if t.DeliveryLimit != 0 && t.Type == amqp.QueueTypeClassic {
		v.Addf("DeliveryLimit is for quorum queues only")
	}
	if t.ConsumerTimeout < 0 {
		v.Addf("ConsumerTimeout is %v: it must not be negative", t.ConsumerTimeout)
	}
	if err := t.Arguments.Validate(); err != nil {
		v.Addf("Arguments cannot be sent: %w", err)
	}
	for name := range t.fieldArguments() {
		if _, both := t.Arguments[name]; both {
			v.Addf("Arguments repeats %s, for which there is a field", name)
		}
	}
	for i, b := range t.Bindings {
		for _, err := range b.validate() {
			v.Addf("Bindings[%d]: %w", i, err)
		}
	}
	return v.Err()
}

func (b Binding) validate() (errs []error) {
	if b.Exchange == "" {
		errs = append(errs, errors.New("the Exchange is empty: every queue is bound to the default exchange by its name"))
	}
	if max(len(b.Exchange), len(b.RoutingKey)) > maxShortBytes {
		errs = append(errs, fmt.Errorf("the Exchange has %d bytes and the RoutingKey %d: AMQP allows %d", len(b.Exchange), len(b.RoutingKey), maxShortBytes))
	}
	if err := b.Arguments.Validate(); err != nil {
		errs = append(errs, fmt.Errorf("the Arguments cannot be sent: %w", err))
	}
	return errs
}

// argumentVariants returns the argument tables that can represent t. The first is for a new queue.
// The others match a queue declared on another broker version, whose arguments cannot be changed.
func (t *Topology) argumentVariants(v version) []amqp.Table {
	args := t.arguments()
	all := []amqp.Table{args}
	if limit, set := integer(args[argDeliveryLimit]); set && limit < 0 {
		all = append(all, without(args, argDeliveryLimit))
		if !v.limitsDeliveries() {
			all[0], all[1] = all[1], all[0]
		}
	}
	// Without a type only the broker knows whether the queue is a classic one.
	if t.ConsumerTimeout != 0 && !v.timesOutClassic() && args[amqp.QueueTypeArg] != amqp.QueueTypeQuorum {
		all = append(all, without(args, amqp.ConsumerTimeoutArg))
	}
	return all
}

func without(args amqp.Table, name string) amqp.Table {
	args = maps.Clone(args)
	delete(args, name)
	return args
}
