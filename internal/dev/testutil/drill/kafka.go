package drill

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	kafkago "github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
)

// apacheKafka creates the topics, sources and publishers of a fault drill on Kafka.
type apacheKafka struct{}

// variable names the environment variable that holds the broker addresses.
func (apacheKafka) variable() string { return "KAFKA_BROKERS" }

// kafkaPartitions exceeds the number of workers, so that a killed worker's partitions go to several others.
const kafkaPartitions = 6

// source uses a 2 s session timeout, because each kill stalls the group that long. The brokers'
// group.min.session.timeout.ms must allow it.
func (apacheKafka) source(c Config, topic string, _ int) (consumer.Source, error) {
	return kafka.New(kafka.Config{
		Brokers: strings.Split(c.BrokerURL, ","), Group: topic, Topics: []string{topic}, Dial: c.dialVia(),
		SessionTimeout: 2 * time.Second, HeartbeatInterval: 200 * time.Millisecond, RebalanceTimeout: 20 * time.Second,
		CommitInterval: 200 * time.Millisecond, Backoff: consumer.Backoff{Max: reconnectLimit},
	})
}

func (apacheKafka) messageID(m *consumer.Message) (string, error) {
	return consumer.HeaderID(kafka.HeaderID)(m)
}

func (apacheKafka) publisher(c Config) (brokers.Publisher, error) {
	return kafka.NewPublisher(kafka.PublisherConfig{Brokers: strings.Split(c.BrokerURL, ","), Dial: c.dialVia()})
}

// kafkaTopic is a topic, and a group of the same name.
type kafkaTopic struct {
	name      string
	api       *kafkago.Client
	transport *kafkago.Transport
	writer    *kafkago.Writer
}

// dialVia returns a dial function for BrokerVia, or nil if it is not set.
func (c Config) dialVia() func(ctx context.Context, network, address string) (net.Conn, error) {
	if c.BrokerVia == "" {
		return nil
	}
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, c.BrokerVia)
	}
}

func (apacheKafka) open(ctx context.Context, c Config, name string) (queue, error) {
	transport := &kafkago.Transport{Dial: c.dialVia()}
	addr := kafkago.TCP(strings.Split(c.BrokerURL, ",")...)
	q := &kafkaTopic{
		name: name, transport: transport,
		api: &kafkago.Client{Addr: addr, Transport: transport, Timeout: 10 * time.Second},
		writer: &kafkago.Writer{
			Addr: addr, Topic: name, Transport: transport, Balancer: &kafkago.Hash{},
			RequiredAcks: kafkago.RequireAll, BatchTimeout: time.Millisecond,
		},
	}
	created, err := q.api.CreateTopics(ctx, &kafkago.CreateTopicsRequest{
		Topics: []kafkago.TopicConfig{{Topic: name, NumPartitions: kafkaPartitions, ReplicationFactor: 1}},
	})
	if err == nil {
		err = created.Errors[name]
	}
	if err != nil {
		return nil, fmt.Errorf("create the topic: %w", err)
	}
	return q, nil
}

func (q *kafkaTopic) publish(ctx context.Context, orders []Order) error {
	ms := make([]kafkago.Message, len(orders))
	for i, o := range orders {
		body, err := json.Marshal(o)
		if err != nil {
			return err
		}
		ms[i] = kafkago.Message{
			Key: strconv.AppendInt(nil, int64(o.From), 10), Value: body,
			Headers: []kafkago.Header{{Key: kafka.HeaderID, Value: []byte(o.ID)}},
		}
	}
	if err := q.writer.WriteMessages(ctx, ms...); err != nil {
		return fmt.Errorf("publish: %w", err)
	}
	return nil
}

// state reports the consumer lag as ready messages.
func (q *kafkaTopic) state(ctx context.Context) (ready, consumers int, err error) {
	ends, err := q.ends(ctx)
	if err != nil {
		return 0, 0, fmt.Errorf("list end offsets: %w", err)
	}
	committed, err := q.committed(ctx)
	if err != nil {
		return 0, 0, fmt.Errorf("fetch committed offsets: %w", err)
	}
	for partition, end := range ends {
		ready += int(end - max(committed[partition], 0))
	}
	groups, err := q.api.DescribeGroups(ctx, &kafkago.DescribeGroupsRequest{GroupIDs: []string{q.name}})
	if err != nil {
		return 0, 0, fmt.Errorf("describe the group: %w", err)
	}
	return ready, len(groups.Groups[0].Members), nil
}

func (q *kafkaTopic) ends(ctx context.Context) (ends [kafkaPartitions]int64, err error) {
	var wanted []kafkago.OffsetRequest
	for partition := range kafkaPartitions {
		wanted = append(wanted, kafkago.LastOffsetOf(partition))
	}
	listed, err := q.api.ListOffsets(ctx, &kafkago.ListOffsetsRequest{Topics: map[string][]kafkago.OffsetRequest{q.name: wanted}})
	if err != nil {
		return ends, err
	}
	for _, p := range listed.Topics[q.name] {
		ends[p.Partition] = p.LastOffset
		err = errors.Join(err, p.Error)
	}
	return ends, err
}

func (q *kafkaTopic) committed(ctx context.Context) (offsets [kafkaPartitions]int64, err error) {
	var partitions []int
	for partition := range kafkaPartitions {
		partitions = append(partitions, partition)
	}
	got, err := q.api.OffsetFetch(ctx, &kafkago.OffsetFetchRequest{GroupID: q.name, Topics: map[string][]int{q.name: partitions}})
	if err == nil {
		err = got.Error
	}
	if errors.Is(err, kafkago.GroupIdNotFound) {
		return offsets, nil
	}
	if err != nil {
		return offsets, err
	}
	for _, p := range got.Topics[q.name] {
		offsets[p.Partition] = p.CommittedOffset
		err = errors.Join(err, p.Error)
	}
	return offsets, err
}

// delete removes the topic. If a killed worker is still in the group, the broker expires the group later.
func (q *kafkaTopic) delete(ctx context.Context) error {
	defer q.transport.CloseIdleConnections()
	closed := q.writer.Close()
	deleted, err := q.api.DeleteTopics(ctx, &kafkago.DeleteTopicsRequest{Topics: []string{q.name}})
	if err == nil {
		err = deleted.Errors[q.name]
	}
	_, _ = q.api.DeleteGroups(ctx, &kafkago.DeleteGroupsRequest{GroupIDs: []string{q.name}})
	return errors.Join(closed, err)
}
