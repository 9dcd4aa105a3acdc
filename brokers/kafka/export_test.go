package kafka

import "context"

// LoadMetadata refreshes what p knows of a topic, without waiting for its cache to expire.
func LoadMetadata(ctx context.Context, p *Publisher, topic string) error {
	_, err := p.client.wire.Topics(ctx, []string{topic})
	return err
}
