package recipes

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func TestRebuiltProjectionIsCompleteWithoutLagAndFailedMessages(t *testing.T) {
	t.Parallel()
	const partitions, messages = 2, 20
	f := newFixture(t)
	topic := kafkatest.New(t, kafkatest.Brokers(t), partitions)
	for n := range messages {
		id := fmt.Append(nil, n)
		written := time.Now().Add(-72 * time.Hour) // before Keep
		topic.Write(n%partitions, 0, kafkago.Message{Key: id, Headers: []kafkago.Header{{Key: "id", Value: id}}, Time: written})
	}
	var repaired atomic.Bool
	project := consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if m.ID == "7" && !repaired.Load() {
			return errors.New("a bug")
		}
		return record(ctx, tx, m.ID)
	})

	f.start(2, func(app *ackafter.App) {
		app.Consume(ackafter.Consumer{Name: "catalog-2", Source: kafka.Group(topic.Brokers, topic.Group, topic.Name), Handler: project})
	})

	poll.Until(t, "no partition has a lag", func() bool { return topic.Committed(0)+topic.Committed(1) == messages })
	failed := func() int {
		return f.db.Int(t, `select count(*) from ackafter.failed_messages where subscriber_id = 'catalog-2'`)
	}
	require.Equal(t, 1, failed(), "the lag alone does not show that the table is complete")
	repaired.Store(true)
	f.exec(`update ackafter.failed_messages set next_attempt_at = now()`)
	poll.Equal(t, "the failed messages", 0, failed)
	require.Len(t, f.effects(), messages)
}
