package loops

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/push"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// Each loop reads the whole topic in a group of its own, and must derive the IDs that the first has stored.
func TestKafkaLoopsWorkWithPositionID(t *testing.T) {
	t.Parallel()
	l := newLedger(t)
	k := newTopic(t, 1)
	loops := []func(context.Context, *push.Source) error{k.kafkaGo, k.sarama, k.franz}
	for i, loop := range loops {
		k.Group += "-again"
		k.publish(ids(i, i+1)...)
		cfg := l.config(pgtest.URL(t), push.New(push.Config{Loop: loop}))
		cfg.MessageID = consumer.PositionID
		_, stop := start(t, cfg)
		l.await(i + 1)
		stop()
	}
	require.Equal(t, len(loops), l.Int(t, `select count(*) from %s.processed_messages where starts_with(message_id, $1)`, k.Name+"/0@"))
}
