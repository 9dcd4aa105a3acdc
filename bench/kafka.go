package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/IBM/sarama"
	"github.com/ThreeDotsLabs/watermill"
	wkafka "github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"
	kafkago "github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/bench/internal/latency"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
)

type apacheKafka struct{ brokers []string }

func newKafka() (broker, error) {
	addresses := os.Getenv("KAFKA_BROKERS")
	if addresses == "" {
		return nil, errors.New("KAFKA_BROKERS is not set")
	}
	return apacheKafka{strings.Split(addresses, ",")}, nil
}

func (k apacheKafka) client() *kafkago.Client {
	return &kafkago.Client{Addr: kafkago.TCP(k.brokers...), Timeout: 30 * time.Second}
}

func (k apacheKafka) create(ctx context.Context, topic string, c benchCase) error {
	return k.createTopic(ctx, topic, max(c.Partitions, 1))
}

func (k apacheKafka) createTopic(ctx context.Context, topic string, partitions int) error {
	r, err := k.client().CreateTopics(ctx, &kafkago.CreateTopicsRequest{
		Topics: []kafkago.TopicConfig{{Topic: topic, NumPartitions: partitions, ReplicationFactor: 1}}})
	if err != nil {
		return err
	}
	return r.Errors[topic]
}

func (k apacheKafka) delete(ctx context.Context, topic string) error {
	r, err := k.client().DeleteTopics(ctx, &kafkago.DeleteTopicsRequest{Topics: []string{topic}})
	if err != nil {
		return err
	}
	return r.Errors[topic]
}

// version returns the cluster's metadata level, because the protocol does not expose the release.
func (k apacheKafka) version(context.Context) (string, error) {
	b := sarama.NewBroker(k.brokers[0])
	if err := b.Open(sarama.NewConfig()); err != nil {
		return "", err
	}
	defer func() { _ = b.Close() }()
	r, err := b.ApiVersions(&sarama.ApiVersionsRequest{Version: 3, ClientSoftwareName: "bench", ClientSoftwareVersion: "1"})
	if err != nil {
		return "", err
	}
	for _, f := range r.FinalizedFeatures {
		if f.Name == "metadata.version" {
			return fmt.Sprintf("Apache Kafka (metadata.version level %d)", f.MaxVersionLevel), nil
		}
	}
	return "Apache Kafka", nil
}

func (k apacheKafka) publish(ctx context.Context, topic string, orders []order) error {
	w := &kafkago.Writer{Addr: kafkago.TCP(k.brokers...), Topic: topic, RequiredAcks: kafkago.RequireAll, Balancer: &kafkago.Hash{},
		BatchSize: 500, BatchTimeout: time.Millisecond, BatchBytes: 10 << 20}
	defer func() { _ = w.Close() }()
	for len(orders) > 0 {
		n := min(len(orders), 2000)
		ms := make([]kafkago.Message, n)
		for i, o := range orders[:n] {
			ms[i] = kafkago.Message{Key: []byte(o.key()), Value: o.body(), Headers: []kafkago.Header{{Key: "message-id", Value: []byte(o.ID)}}}
		}
		if err := w.WriteMessages(ctx, ms...); err != nil {
			return err
		}
		orders = orders[n:]
	}
	return nil
}

func (k apacheKafka) source(topic string, c benchCase) (consumer.Source, error) {
	return kafka.New(kafka.Config{Brokers: k.brokers, Group: topic, Topics: []string{topic}, Dial: dialKafka(c)})
}

// dialKafka returns nil for a client's default.
func dialKafka(c benchCase) func(ctx context.Context, network, address string) (net.Conn, error) {
	if !c.Restarts {
		return nil
	}
	return latency.Add(new(net.Dialer).DialContext, restartLatency)
}

type kafkaFeed struct {
	reader *kafkago.Reader
	ready  chan delivery

	mu    sync.Mutex
	acked map[int]int64 // by partition, the offset after the highest acknowledged message
}

func (k apacheKafka) feed(ctx context.Context, topic string, c benchCase) (feed, error) {
	reader := kafkago.NewReader(kafkago.ReaderConfig{Brokers: k.brokers, GroupID: topic, Topic: topic,
		Dialer:   &kafkago.Dialer{DialFunc: dialKafka(c), Timeout: 10 * time.Second},
		MinBytes: 1, MaxBytes: 10 << 20, QueueCapacity: prefetch,
		MaxWait:        500 * time.Millisecond, // Close waits for it
		CommitInterval: time.Second, StartOffset: kafkago.FirstOffset})
	f := &kafkaFeed{reader: reader, ready: make(chan delivery, prefetch), acked: map[int]int64{}}
	go func() {
		defer close(f.ready)
		for {
			m, err := reader.FetchMessage(ctx)
			if err != nil {
				return
			}
			select {
			case f.ready <- delivery{m.Value, m}:
			case <-ctx.Done():
				return
			}
		}
	}()
	return f, nil
}

func (f *kafkaFeed) messages() <-chan delivery { return f.ready }

func (f *kafkaFeed) ack(ctx context.Context, last delivery, _ bool) error {
	m := last.raw.(kafkago.Message)
	f.mu.Lock()
	defer f.mu.Unlock()
	if m.Offset < f.acked[m.Partition] { // the reader would move the group back, and a restart would repeat messages
		return nil
	}
	f.acked[m.Partition] = m.Offset + 1
	return f.reader.CommitMessages(ctx, m) // the reader flushes once a second
}

func (f *kafkaFeed) close() { _ = f.reader.Close() }

func (k apacheKafka) watermill(topic string) (message.Subscriber, error) {
	cfg := wkafka.DefaultSaramaSubscriberConfig()
	cfg.Consumer.Offsets.Initial = sarama.OffsetOldest
	return wkafka.NewSubscriber(wkafka.SubscriberConfig{Brokers: k.brokers, ConsumerGroup: topic,
		Unmarshaler: wkafka.DefaultMarshaler{}, OverwriteSaramaConfig: cfg}, watermill.NopLogger{})
}
