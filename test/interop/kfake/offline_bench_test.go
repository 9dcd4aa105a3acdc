package kfake

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/internal/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/poll"
	"github.com/ackafter/ackafter/internal/testutil/turns"
	"github.com/ackafter/ackafter/outbox"
)

// BenchmarkCompareOfflinePartition drains an outbox in which every tenth event is for a partition
// that is either healthy or offline, and compares the rates of the other events.
func BenchmarkCompareOfflinePartition(b *testing.B) {
	const rounds = 10
	turns.Compare(b, rounds,
		turns.Contender{Name: "healthy", Turn: func() float64 { return drainOthers(b, false) }},
		turns.Contender{Name: "offline", Turn: func() float64 { return drainOthers(b, true) }})
}

// drainOthers returns the rate of the events whose partition is always healthy.
func drainOthers(b *testing.B, offline bool) float64 {
	const total, others = 30_000, 27_000
	db, o := pgtest.New(b), newBrokerOutage(b)
	other := kafkatest.New(b, o.Brokers, 1)
	require.NoError(b, o.cluster.MoveTopicPartition(other.Name, 0, o.cluster.CoordinatorFor(o.Group)))
	events := make([]outbox.Event, total)
	for i := range events {
		events[i] = outbox.Event{Topic: other.Name, Key: fmt.Sprint("0-", i%1000), Body: []byte("{}")}
		if i%10 == 0 {
			events[i].Topic = o.Name
		}
	}
	require.NoError(b, pgx.BeginFunc(b.Context(), db, func(tx pgx.Tx) error {
		return outbox.Writer{Schema: db.Schema}.Write(b.Context(), tx, events...)
	}))
	if offline {
		o.Kill()
	}
	publisher, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: o.Brokers, Dial: o.dial, Balancer: firstByte})
	require.NoError(b, err)
	dispatcher, err := outbox.New(outbox.Config{Pool: db.Pool, Schema: db.Schema, Publisher: publisher, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(b, err)
	ctx, stop := context.WithCancel(b.Context())
	began, done := time.Now(), make(chan error)
	go func() { done <- dispatcher.Run(ctx) }()
	defer func() { stop(); require.NoError(b, <-done) }()
	poll.Until(b, "the other events are published", func() bool { return o.cluster.PartitionInfo(other.Name, 0).HighWatermark >= others })
	elapsed := time.Since(began)
	require.Zero(b, db.Int(b, "select count(*) from %s.failed_messages"))
	return others / elapsed.Seconds()
}
