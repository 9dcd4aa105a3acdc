//go:build unix

package servers

import (
	"context"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

func TestKafkaKeepsMessagesAndPort(t *testing.T) {
	testmain.SkipUnlessFull(t)
	needServers(t)
	t.Parallel()
	ctx := testContext(t)
	server, err := StartKafka(ctx, t.TempDir(), KafkaConfig{})
	Require(t, err)
	closeAtEnd(t, server)
	url := server.URL()
	client := &kafka.Client{Addr: kafka.TCP(server.Brokers()...), Transport: newTransport(t)}
	produceOne(ctx, t, client, "kept")

	for _, end := range []struct {
		name string
		call func(context.Context) error
	}{{"Kill", server.Kill}, {"Stop", server.Stop}} {
		if err := end.call(ctx); err != nil {
			t.Fatalf("%s: %v", end.name, err)
		}
		if err := PingKafka(ctx, url); err == nil {
			t.Errorf("the server responds after %s", end.name)
		}
		if err := server.Start(ctx); err != nil {
			t.Fatalf("Start after %s: %v", end.name, err)
		}
		if server.URL() != url {
			t.Errorf("after %s the address is %s, want %s", end.name, server.URL(), url)
		}
		client.Transport = newTransport(t)
		if at := lastOffset(ctx, t, client, "kept"); at != 1 {
			t.Errorf("after %s the end is %d, want 1", end.name, at)
		}
	}
}

// newTransport returns a transport that is closed at the end of the test.
func newTransport(t *testing.T) *kafka.Transport {
	transport := &kafka.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// lastOffset waits until the broker leads the partition, which takes a moment after a restart.
func lastOffset(ctx context.Context, t *testing.T, client *kafka.Client, topic string) int64 {
	t.Helper()
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for {
		offsets, err := client.ListOffsets(ctx, &kafka.ListOffsetsRequest{
			Topics: map[string][]kafka.OffsetRequest{topic: {kafka.LastOffsetOf(0)}},
		})
		if err != nil {
			t.Fatalf("ListOffsets: %v", err)
		}
		p := offsets.Topics[topic][0]
		if p.Error == nil {
			return p.LastOffset
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			t.Fatalf("ListOffsets: %v", p.Error)
		}
	}
}

func produceOne(ctx context.Context, t *testing.T, client *kafka.Client, topic string) {
	t.Helper()
	created, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{
		Topics: []kafka.TopicConfig{{Topic: topic, NumPartitions: 1, ReplicationFactor: 1}},
	})
	if err != nil || created.Errors[topic] != nil {
		t.Fatalf("CreateTopics: %v, %v", err, created)
	}
	produced, err := client.Produce(ctx, &kafka.ProduceRequest{
		Topic: topic, RequiredAcks: kafka.RequireAll,
		Records: kafka.NewRecordReader(kafka.Record{Value: kafka.NewBytes([]byte("message"))}),
	})
	if err != nil || produced.Error != nil {
		t.Fatalf("Produce: %v, %v", err, produced)
	}
}
