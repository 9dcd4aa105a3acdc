package kafkagroup

import (
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/brokers/franz"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/testutil/poll"
)

// logBuffer is a log that can be read while a source runs.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(line)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// Another client has committed an offset for partition 0 only, as sarama does if it has handled no record of the
// others. Partition 1 has a history, partition 2 is empty, and an operator has given partition 3 an offset.
func TestPartitionWithoutAnOffsetInAnotherClientsGroup(t *testing.T) {
	t.Parallel()
	builtIn := func(start kafka.Start) func(*kafkatest.Topic, *slog.Logger) (consumer.Source, error) {
		return func(topic *kafkatest.Topic, log *slog.Logger) (consumer.Source, error) {
			config := topic.Config()
			config.Start = start
			config.Logger = log
			return kafka.New(config)
		}
	}
	for name, newSource := range map[string]func(*kafkatest.Topic, *slog.Logger) (consumer.Source, error){
		"StartFirst": builtIn(kafka.StartFirst),
		"StartLast":  builtIn(kafka.StartLast),
		"franz": func(topic *kafkatest.Topic, log *slog.Logger) (consumer.Source, error) {
			return franz.New(franz.Config{CommitInterval: heartbeat, Logger: log, Options: []kgo.Opt{
				kgo.SeedBrokers(topic.Brokers...), kgo.ConsumerGroup(topic.Group), kgo.ConsumeTopics(topic.Name), kgo.FetchMaxWait(heartbeat),
			}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			topic := kafkatest.New(t, kafkatest.Brokers(t), 4)
			topic.Send(0, "handled")
			topic.Commit(0, 1)
			topic.Send(1, "history")
			topic.Send(3, "skipped")
			topic.Commit(3, 1)
			var log logBuffer
			run := func() *kafkatest.Worker {
				source, err := newSource(topic, slog.New(slog.NewTextHandler(&log, nil)))
				require.NoError(t, err)
				return kafkatest.StartSource(t, source)
			}

			w := run()
			w.Want("history")
			poll.Until(t, "the history is committed", func() bool { return topic.Committed(1) == 1 })
			w.Stop()
			topic.Send(3, "new")
			w = run()
			w.Want("new")
			w.Stop()
			require.Equal(t, 1, strings.Count(log.String(), "has no offset for this partition"), log.String())
			require.Regexp(t, "level=WARN.*has no offset for this partition.*partition="+topic.Name+"/1", log.String())
		})
	}
}
