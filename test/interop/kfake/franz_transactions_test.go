package kfake

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/brokers/franz"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
)

func TestFranzWarnsOfATransactionThatStaysOpen(t *testing.T) {
	simulate(t, func(t *testing.T) {
		topic := newVirtualCluster(t, 1).newTopic(2)
		log := &sourceLog{}
		warnings := func() int { return strings.Count(log.String(), "open transaction") }
		source, err := franz.New(franz.Config{
			Logger: slog.New(slog.NewTextHandler(log, nil)),
			Options: []kgo.Opt{
				kgo.SeedBrokers(topic.Brokers...), kgo.Dialer(topic.Dial), kgo.ConsumerGroup(topic.Group), kgo.ConsumeTopics(topic.Name),
				kgo.FetchMaxWait(5 * time.Second),
			},
		})
		require.NoError(t, err)
		w := kafkatest.StartSource(t, source)
		client, err := kgo.NewClient(
			kgo.SeedBrokers(topic.Brokers...), kgo.Dialer(topic.Dial), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.TransactionalID("slow"), kgo.TransactionTimeout(15*time.Minute),
		)
		require.NoError(t, err)
		defer client.Close()
		p := &producer{t, topic.Name, client}

		for _, value := range []string{"first", "second"} {
			p.begin()
			p.write(value)
			time.Sleep(4*time.Minute + 30*time.Second)
			p.finish(kgo.TryCommit)
			w.Want(value)
		}
		require.Zero(t, warnings(), "a transaction was nearly always open, but none for five minutes")

		p.begin()
		p.write("blocked")
		time.Sleep(7 * time.Minute)
		require.Equal(t, 1, warnings())
		require.Contains(t, log.String(), "partition="+topic.Name+"/0 offset=4 ")
		require.NoError(t, source.Health())
		time.Sleep(3 * time.Minute)
		require.Equal(t, 1, warnings(), "each transaction is reported once")
		p.finish(kgo.TryCommit)
		w.Want("blocked")
	})
}
