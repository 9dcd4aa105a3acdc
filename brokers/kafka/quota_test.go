package kafka_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	kafkago "github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
)

// Throttling by a quota is not a failure and must not cause a reconnect loop.
func (b *privateBroker) testQuota(t *testing.T) {
	topic := kafkatest.New(t, b.server.Brokers(), 1)
	body := strings.Repeat("x", 100_000)
	for range 4 {
		topic.Send(0, body)
	}
	config := topic.Config()
	config.ClientID = topic.Name
	altered, err := topic.API.AlterClientQuotas(t.Context(), &kafkago.AlterClientQuotasRequest{Entries: []kafkago.AlterClientQuotaEntry{{
		Entities: []kafkago.AlterClientQuotaEntity{{EntityType: "client-id", EntityName: config.ClientID}},
		Ops:      []kafkago.AlterClientQuotaOps{{Key: "consumer_byte_rate", Value: 200_000}},
	}}})
	if err == nil {
		err = altered.Entries[0].Error
	}
	if err != nil {
		t.Fatal(err)
	}
	var connections atomic.Int32
	config.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		connections.Add(1)
		return (&net.Dialer{}).DialContext(ctx, network, address)
	}
	w := kafkatest.Start(t, config)
	for range 4 {
		w.Want(body)
		if err := w.Source.Health(); err != nil {
			t.Errorf("Health: %v", err)
		}
	}
	if n := connections.Load(); n > 20 {
		t.Errorf("there were %d connections", n)
	}
}
