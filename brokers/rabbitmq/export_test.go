package rabbitmq

import "github.com/ackafter/ackafter/consumer"

// WithoutConfirmTimeout exempts the next Publish of ms from progress.StallTime, which a broker on
// a busy machine can exceed.
func WithoutConfirmTimeout(p *Publisher, ms []*consumer.Message) []*consumer.Message {
	for _, m := range ms {
		key, _ := p.routingKey(m) // Publish reports the error
		p.isolated.add(key)
	}
	return ms
}
