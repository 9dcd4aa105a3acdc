package loops

import (
	"fmt"

	"github.com/IBM/sarama"

	"github.com/ackafter/ackafter/brokers/push"
	"github.com/ackafter/ackafter/consumer"
)

func saramaBefore(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim, process processFunc) error {
	for r := range claim.Messages() {
		if err := process(session.Context(), r.Value); err != nil {
			return err
		}
		session.MarkMessage(r, "")
	}
	return nil
}

func saramaAfter(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim, src *push.Source) error {
	stream, err := src.Open(session.Context(), fmt.Sprint(claim.Topic(), "/", claim.Partition()))
	if err != nil {
		return err
	}
	defer stream.Close()
	for r := range claim.Messages() {
		m := &consumer.Message{Topic: r.Topic, Key: r.Key, Body: r.Value, Time: r.Timestamp}
		m.Position = fmt.Sprintf("%s/%d@%d", r.Topic, r.Partition, r.Offset) // for consumer.PositionID
		for _, h := range r.Headers {
			m.Headers = append(m.Headers, consumer.Header{Key: string(h.Key), Value: h.Value})
		}
		if err := stream.Deliver(session.Context(), m); err != nil {
			return err
		}
		session.MarkMessage(r, "")
	}
	return nil
}
