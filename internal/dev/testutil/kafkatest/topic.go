// Package kafkatest has what the tests of brokers/kafka do past the source: a
// topic of a test's own, a way to write to it, and connections to cut. The
// tests with the real Kafka use it, and those with the fake one, which are in a
// module of their own (test/interop/kfake).
package kafkatest

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"slices"
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// Limit is how long a test waits for anything.
const Limit = 30 * time.Second

// Brokers returns the addresses of the shared brokers. See [servers.RequireShared] for when it
// skips the test.
func Brokers(t testing.TB) []string {
	t.Helper()
	servers.RequireShared(t, "KAFKA_BROKERS")
	found, err := servers.KafkaBrokers()
	servers.Require(t, err)
	return found
}

// Topic is a topic and the name of a group, both of one test's own.
type Topic struct {
	T       testing.TB
	Brokers []string
	Name    string
	Group   string
	API     *kafkago.Client
	Dial    Dial // nil for the real network

	Followers int // of each partition that Create creates
}

// Dial opens a connection to a broker.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

func orNetwork(dial Dial) Dial {
	if dial == nil {
		return new(net.Dialer).DialContext
	}
	return dial
}

// New creates a topic, which is deleted at the end of the test.
func New(t testing.TB, brokers []string, partitions int) *Topic {
	t.Helper()
	return NewVia(t, nil, brokers, partitions)
}

// NewVia is like [New], for brokers that are reached through dial.
func NewVia(t testing.TB, dial Dial, brokers []string, partitions int) *Topic {
	t.Helper()
	transport := &kafkago.Transport{Dial: dial, MetadataTTL: 200 * time.Millisecond}
	c := &Topic{
		T: t, Dial: dial, Brokers: brokers, Name: "ackafter-test-" + rand.Text(), Group: "ackafter-test-" + rand.Text(),
		API: &kafkago.Client{Addr: kafkago.TCP(brokers...), Transport: transport, Timeout: Limit},
	}
	t.Cleanup(transport.CloseIdleConnections)
	c.Create(partitions)
	t.Cleanup(func() {
		_, _ = c.API.DeleteTopics(context.Background(), &kafkago.DeleteTopicsRequest{Topics: []string{c.Name}})
	})
	return c
}

// Create creates the topic, with large messages allowed.
func (c *Topic) Create(partitions int) {
	c.T.Helper()
	var err error
	poll.Until(c.T, "the controller is there", func() bool { // which a busy machine may take away for a moment
		err = c.tryCreate(partitions)
		return !errors.Is(err, kafkago.BrokerNotAvailable)
	})
	if err != nil {
		c.T.Fatal(err)
	}
	c.awaitLeaders(partitions)
}

func (c *Topic) tryCreate(partitions int) error {
	created, err := c.API.CreateTopics(c.T.Context(), &kafkago.CreateTopicsRequest{
		Topics: []kafkago.TopicConfig{{Topic: c.Name, NumPartitions: partitions, ReplicationFactor: 1 + c.Followers, ConfigEntries: []kafkago.ConfigEntry{
			{ConfigName: "max.message.bytes", ConfigValue: "4000000"},
			{ConfigName: "retention.ms", ConfigValue: "-1"}, // a record with an old time would be deleted before it is read
		}}},
	})
	if err == nil {
		err = created.Errors[c.Name]
	}
	return err
}

// Publish writes messages, spread over the partitions by their keys, and
// returns when they are stored.
func (c *Topic) Publish(ctx context.Context, ms ...*consumer.Message) error {
	meta, err := c.API.Metadata(ctx, &kafkago.MetadataRequest{Topics: []string{c.Name}})
	if err != nil {
		return err
	}
	partitions := len(meta.Topics[0].Partitions)
	if partitions == 0 {
		return errors.New("the topic has no partitions")
	}
	byPartition := map[int][]kafkago.Message{}
	for _, m := range ms {
		r := kafkago.Message{Time: m.Time, Key: m.Key, Value: m.Body}
		for _, h := range m.Headers {
			r.Headers = append(r.Headers, kafkago.Header{Key: h.Key, Value: h.Value})
		}
		sum := 0
		for _, b := range m.Key {
			sum += int(b)
		}
		byPartition[sum%partitions] = append(byPartition[sum%partitions], r)
	}
	for partition, records := range byPartition {
		for batch := range slices.Chunk(records, 100) {
			if err := c.Produce(ctx, partition, 0, batch...); err != nil {
				return err
			}
		}
	}
	return nil
}

// Produce writes one batch. A topic that is new has no leader for a moment.
func (c *Topic) Produce(ctx context.Context, partition int, codec kafkago.Compression, ms ...kafkago.Message) error {
	for {
		var records []kafkago.Record // they can be read once
		for _, m := range ms {
			records = append(records, kafkago.Record{
				Time: m.Time, Key: bytesOf(m.Key), Value: bytesOf(m.Value), Headers: m.Headers,
			})
		}
		res, err := c.API.Produce(ctx, &kafkago.ProduceRequest{
			Topic: c.Name, Partition: partition, RequiredAcks: kafkago.RequireAll,
			Compression: codec, Records: kafkago.NewRecordReader(records...),
		})
		if err == nil {
			err = res.Error
		}
		var passing kafkago.Error
		final := errors.As(err, &passing) && !passing.Temporary()
		if err == nil || final || ctx.Err() != nil {
			return err
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// bytesOf keeps null and empty apart.
func bytesOf(b []byte) kafkago.Bytes {
	if b == nil {
		return nil
	}
	return kafkago.NewBytes(b)
}

// Grow gives the topic more partitions.
func (c *Topic) Grow(partitions int) {
	c.T.Helper()
	grown, err := c.API.CreatePartitions(c.T.Context(), &kafkago.CreatePartitionsRequest{
		Topics: []kafkago.TopicPartitionsConfig{{Name: c.Name, Count: int32(partitions)}},
	})
	if err == nil {
		err = grown.Errors[c.Name]
	}
	if err != nil {
		c.T.Fatal(err)
	}
	c.awaitPartitions(partitions)
}

// Commit sets what the group, which must have no members, has committed.
func (c *Topic) Commit(partition int, offset int64) {
	c.T.Helper()
	c.CommitAs(partition, offset, "")
}

// Configure sets a configuration of the topic, and waits until the broker has heard of it.
func (c *Topic) Configure(name, value string) {
	c.T.Helper()
	res, err := c.API.IncrementalAlterConfigs(c.T.Context(), &kafkago.IncrementalAlterConfigsRequest{
		Resources: []kafkago.IncrementalAlterConfigsRequestResource{{
			ResourceType: kafkago.ResourceTypeTopic, ResourceName: c.Name,
			Configs: []kafkago.IncrementalAlterConfigsRequestConfig{{
				Name: name, Value: value, ConfigOperation: kafkago.ConfigOperationSet,
			}},
		}},
	})
	if err == nil {
		err = res.Resources[0].Error
	}
	if err != nil {
		c.T.Fatal(err)
	}
	poll.Until(c.T, "the broker knows of the change", func() bool {
		now, err := c.API.DescribeConfigs(c.T.Context(), &kafkago.DescribeConfigsRequest{
			Resources: []kafkago.DescribeConfigRequestResource{{ResourceType: kafkago.ResourceTypeTopic, ResourceName: c.Name, ConfigNames: []string{name}}},
		})
		return err == nil && slices.ContainsFunc(now.Resources[0].ConfigEntries, func(e kafkago.DescribeConfigResponseConfigEntry) bool {
			return e.ConfigName == name && e.ConfigValue == value
		})
	})
}

// Send writes messages with the given bodies to a partition.
func (c *Topic) Send(partition int, bodies ...string) {
	c.T.Helper()
	ms := make([]kafkago.Message, len(bodies))
	for i, body := range bodies {
		ms[i].Value = []byte(body)
	}
	c.Write(partition, 0, ms...)
}

// Write writes messages to a partition, as one batch.
func (c *Topic) Write(partition int, codec kafkago.Compression, ms ...kafkago.Message) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), Limit)
	defer cancel()
	if err := c.Produce(ctx, partition, codec, ms...); err != nil {
		c.T.Fatal(err)
	}
}

// Committed returns what the group has committed for a partition, or -1.
func (c *Topic) Committed(partition int) int64 {
	c.T.Helper()
	at, _ := c.CommittedAs(partition)
	return at
}

// CommittedAs is Committed with the metadata.
func (c *Topic) CommittedAs(partition int) (offset int64, metadata string) {
	c.T.Helper()
	got, err := c.API.OffsetFetch(c.T.Context(), &kafkago.OffsetFetchRequest{
		GroupID: c.Group, Topics: map[string][]int{c.Name: {partition}},
	})
	if err == nil {
		err = got.Error
	}
	if errors.Is(err, kafkago.GroupIdNotFound) {
		return -1, ""
	}
	if err != nil {
		c.T.Fatal(err)
	}
	p := got.Topics[c.Name][0]
	if p.Error != nil {
		c.T.Fatal(p.Error)
	}
	return p.CommittedOffset, p.Metadata
}

// Defaults returns a configuration with the default timers, for tests in simulated time.
func (c *Topic) Defaults() kafka.Config {
	return kafka.Config{Brokers: c.Brokers, Group: c.Group, Topics: []string{c.Name}, Dial: c.Dial, Logger: slog.New(slog.DiscardHandler)}
}

// Config returns a configuration with short intervals, for tests in real time.
func (c *Topic) Config() kafka.Config {
	config := c.Defaults()
	config.HeartbeatInterval = 50 * time.Millisecond
	config.SessionTimeout = 6 * time.Second
	config.CommitInterval = 20 * time.Millisecond
	config.WatchInterval = 200 * time.Millisecond
	config.Backoff = consumer.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	return config
}
