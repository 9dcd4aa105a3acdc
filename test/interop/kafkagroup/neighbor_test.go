package kafkagroup

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// neighborsSessionTimeout is the value that "Other programs in the group" in docs/kafka-runbook.md advises.
const neighborsSessionTimeout = 30 * time.Second

// startBesideKafkaGo starts an app on one topic, and a kafka-go reader with its defaults on another, in one group.
// After crash, neither reaches Kafka again, so the group waits for their sessions to expire.
func startBesideKafkaGo(t *testing.T, db *pgtest.DB, ours, theirs *kafkatest.Topic) (crash func()) {
	var network kafkatest.Cutter
	reader := kafkago.NewReader(kafkago.ReaderConfig{
		Brokers: ours.Brokers, GroupID: ours.Group, Topic: theirs.Name, Dialer: &kafkago.Dialer{DialFunc: network.Dial},
	})
	log := slog.New(slog.DiscardHandler)
	config := ours.Defaults()
	config.SessionTimeout = neighborsSessionTimeout
	config.Dial = network.Dial
	config.Logger = log
	source, err := kafka.New(config)
	require.NoError(t, err)
	app, err := ackafter.Open(t.Context(), ackafter.Config{DatabaseURL: pgtest.URL(t), Schema: db.Schema, Keep: 30 * 24 * time.Hour, Logger: log})
	require.NoError(t, err)
	ignore := func(context.Context, pgx.Tx, *consumer.Message) error { return nil }
	app.Consume(ackafter.Consumer{Name: subscriber, Source: source, Handler: consumer.HandlerFunc[pgx.Tx](ignore)})

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = app.Run(ctx) }) // a crashed app cannot leave its group
	crash = func() {
		network.Kill()
		cancel()
	}
	t.Cleanup(func() {
		cancel()
		assert.NoError(t, reader.Close())
		running.Wait()
		app.Close()
	})
	return crash
}

func TestGroupWithKafkaGoContinuesOneSessionTimeoutAfterACrash(t *testing.T) {
	testmain.SkipUnlessFull(t)
	t.Parallel()
	brokers := kafkatest.Brokers(t)
	db := pgtest.New(t)
	ours := kafkatest.New(t, brokers, 1)
	theirs := kafkatest.New(t, brokers, 1)
	process := func(id string, total int) {
		require.NoError(t, ours.Publish(t.Context(), &consumer.Message{ID: id}))
		poll.Equal(t, "the processed messages", total, func() int { return db.Processed(t) })
	}
	crash := startBesideKafkaGo(t, db, ours, theirs)
	process("before", 1)

	crash()
	crashedAt := time.Now()
	startBesideKafkaGo(t, db, ours, theirs)

	process("after", 2)
	require.Less(t, time.Since(crashedAt), 2*neighborsSessionTimeout)
}
