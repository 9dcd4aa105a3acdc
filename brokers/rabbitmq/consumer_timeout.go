package rabbitmq

import (
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// orderedConsumerTimeout replaces the broker's consumer timeout where that would reorder keys. It
// is meant to outlast any pause or outage.
const orderedConsumerTimeout = 30 * 24 * time.Hour

// keepsOrder reports whether the consumer relies on the order of its keys.
func (s *Source) keepsOrder() bool { return s.config.Key != nil || !s.unordered.Load() }

// needsLongTimeout reports whether a consumer that keeps order must ask for orderedConsumerTimeout.
// It does not if the user has chosen a timeout, or if the queue is known to have none.
func needsLongTimeout(c Config, declared amqp.Table, v version) bool {
	chosen := c.ConsumerArguments[amqp.ConsumerTimeoutArg] != nil || declared[amqp.ConsumerTimeoutArg] != nil
	return v.timeoutReorders() && !chosen && declared[amqp.QueueTypeArg] != amqp.QueueTypeClassic
}

// subscribeWithLongTimeout subscribes with orderedConsumerTimeout, or without it if the queue rejects
// the argument. A classic queue does, and AMQP has no other way to find the type of a queue.
func (l *connection) subscribeWithLongTimeout(c Config) error {
	err := l.subscribe(c, amqp.Table{amqp.ConsumerTimeoutArg: orderedConsumerTimeout.Milliseconds()})
	if !hasReplyCode(err, amqp.PreconditionFailed) {
		return err
	}
	l.ch, err = l.conn.Channel() // a rejection closes the channel
	if err != nil {
		return err
	}
	return l.subscribe(c, nil)
}
