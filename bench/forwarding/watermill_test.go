package forwarding

import (
	"time"

	"github.com/IBM/sarama"
	"github.com/ThreeDotsLabs/watermill"
	wkafka "github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	wsql "github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/components/forwarder"
	"github.com/ThreeDotsLabs/watermill/message"
)

// startWatermill starts a forwarder, and returns the function that measures one turn.
// Watermill reads batches as large as ours. Its forwarder publishes one message at a time.
func (s *fixture) startWatermill() (turn func() float64) {
	const events = 1000
	b := s.b
	schema := wsql.DefaultPostgreSQLSchema{SubscribeBatchSize: 1000, GenerateMessagesTableName: func(string) string { return s.Table("watermill") }}
	confirmed := make(chan int, events)
	b.Cleanup(start(b, s.forwarder(schema, confirmed)))
	table, err := wsql.NewPublisher(wsql.BeginnerFromPgx(s.Pool), wsql.PublisherConfig{SchemaAdapter: schema}, nil)
	must(b, err)
	writer := forwarder.NewPublisher(table, forwarder.PublisherConfig{ForwarderTopic: "outbox"})

	return func() float64 {
		var ms []*message.Message
		for _, e := range s.events(events) {
			m := message.NewMessage(watermill.NewUUID(), e.Body)
			m.Metadata.Set("key", e.Key)
			ms = append(ms, m)
		}
		must(b, writer.Publish(s.topic.Name, ms...))
		rate(b, 1, confirmed) // its wait for the next poll does not count
		return rate(b, events-1, confirmed)
	}
}

func (s *fixture) forwarder(schema wsql.SchemaAdapter, confirmed chan<- int) *forwarder.Forwarder {
	subscriber, err := wsql.NewSubscriber(wsql.BeginnerFromPgx(s.Pool), wsql.SubscriberConfig{
		SchemaAdapter: schema, PollInterval: 100 * time.Millisecond,
		OffsetsAdapter: wsql.DefaultPostgreSQLOffsetsAdapter{GenerateMessagesOffsetsTableName: func(string) string { return s.Table("offsets") }},
	}, nil)
	must(s.b, err)
	must(s.b, subscriber.SubscribeInitialize("outbox"))
	config := wkafka.DefaultSaramaSyncPublisherConfig()
	config.Version, config.Producer.RequiredAcks = sarama.V3_6_0_0, sarama.WaitForAll
	publisher, err := wkafka.NewPublisher(wkafka.PublisherConfig{
		Brokers: s.topic.Brokers, OverwriteSaramaConfig: config,
		Marshaler: wkafka.NewWithPartitioningMarshaler(func(_ string, m *message.Message) (string, error) { return m.Metadata.Get("key"), nil }),
	}, nil)
	must(s.b, err)
	s.b.Cleanup(func() { must(s.b, publisher.Close()) })
	count := func(next message.HandlerFunc) message.HandlerFunc {
		return func(m *message.Message) ([]*message.Message, error) {
			out, err := next(m)
			if err == nil {
				confirmed <- 1
			}
			return out, err
		}
	}
	f, err := forwarder.NewForwarder(subscriber, publisher, watermill.NopLogger{},
		forwarder.Config{ForwarderTopic: "outbox", Middlewares: []message.HandlerMiddleware{count}})
	must(s.b, err)
	return f
}
