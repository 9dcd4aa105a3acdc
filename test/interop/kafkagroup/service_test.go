package kafkagroup

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/franz"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// A service's topic has a busy partition, and a quiet one that is empty until the topic is replaced.
const (
	busy = iota
	quiet
	servicePartitions
)

// service is an app that can be restarted, and moved to another topic with the same name.
type service struct {
	serviceConfig
	t       *testing.T
	db      *pgtest.DB
	topic   *kafkatest.Topic
	broker  atomic.Pointer[string] // receives all connections
	network kafkatest.Cutter

	sent    []kafkago.Message
	skipped int                      // how many of them must have no effect
	ends    [servicePartitions]int64 // of the current topic

	cancel  context.CancelFunc
	stopped chan struct{}
	result  error // of Run, once stopped is closed
}

type serviceConfig struct {
	client        string // kafka or franz
	start         kafka.Start
	resetToOldest bool
}

// startService starts a new group on a topic with a history.
func startService(t *testing.T, brokers []string, config serviceConfig) *service {
	s := &service{serviceConfig: config, t: t, db: pgtest.New(t)}
	s.db.MustExec(t, "create table %s.effects (event int)")
	s.moveTo(kafkatest.New(t, brokers, servicePartitions))
	s.send(busy)
	if s.start == kafka.StartLast {
		s.skipped = len(s.sent)
	}
	s.run()
	t.Cleanup(s.stop)
	return s
}

// moveTo directs events and new connections to an empty topic.
func (s *service) moveTo(topic *kafkatest.Topic) {
	s.topic = topic
	s.broker.Store(&topic.Brokers[0])
	clear(s.ends[:])
}

func (s *service) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	return s.network.Dial(ctx, network, *s.broker.Load())
}

func (s *service) newSource(log *slog.Logger) (consumer.Source, error) {
	if s.client == "kafka" {
		config := s.topic.Defaults()
		config.Dial = s.dial
		config.Logger = log
		config.Start = s.start
		config.CommitInterval = heartbeat
		config.Backoff.Max = time.Second
		if s.resetToOldest {
			config.OutOfRange = kafka.OutOfRangeFirst
		}
		return kafka.New(config)
	}
	options := []kgo.Opt{kgo.SeedBrokers(s.topic.Brokers...), kgo.Dialer(s.dial), kgo.ConsumerGroup(s.topic.Group), kgo.ConsumeTopics(s.topic.Name)}
	if s.start == kafka.StartLast {
		options = append(options, kgo.ConsumeStartOffset(kgo.NewOffset().AtEnd()))
	}
	if s.resetToOldest {
		options = append(options, kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	}
	return franz.New(franz.Config{Options: options, CommitInterval: heartbeat, Logger: log})
}

func (s *service) run() {
	log := slog.New(slog.NewTextHandler(s.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	source, err := s.newSource(log)
	require.NoError(s.t, err)
	app, err := ackafter.Open(s.t.Context(), ackafter.Config{DatabaseURL: pgtest.URL(s.t), Schema: s.db.Schema, Keep: 30 * 24 * time.Hour, Logger: log})
	require.NoError(s.t, err)
	app.Consume(ackafter.Consumer{Name: subscriber, Source: source, Handler: consumer.HandlerFunc[pgx.Tx](s.handle)})
	ctx, cancel := context.WithCancel(s.t.Context())
	s.cancel = cancel
	s.stopped = make(chan struct{})
	go func() {
		defer close(s.stopped)
		defer app.Close()
		s.result = app.Run(ctx)
	}()
}

func (s *service) handle(ctx context.Context, tx pgx.Tx, event *consumer.Message) error {
	return inbox.ExecOne(ctx, tx, s.db.SQL("insert into %s.effects values ($1::text::int)"), string(event.Body))
}

func (s *service) stop() {
	s.cancel()
	<-s.stopped
}

// send writes five events to each given partition. Their times are a second apart.
func (s *service) send(partitions ...int) {
	for _, p := range partitions {
		first := len(s.sent)
		for n := first; n < first+5; n++ {
			id := []byte(strconv.Itoa(n))
			at := time.Now().Add(-time.Hour)
			if n > 0 {
				at = s.sent[n-1].Time.Add(time.Second)
			}
			s.sent = append(s.sent, kafkago.Message{Time: at, Value: id, Headers: []kafkago.Header{{Key: kafka.HeaderID, Value: id}}})
		}
		s.write(p, s.sent[first:])
	}
}

func (s *service) write(partition int, events []kafkago.Message) {
	s.topic.Write(partition, 0, events...)
	s.ends[partition] += int64(len(events))
}

// catchUp waits until the group is at the end of the topic, or returns the error with which the app stops.
func (s *service) catchUp() error {
	for p, end := range s.ends {
		if end == 0 && s.start == kafka.StartFirst {
			continue // franz commits nothing here
		}
		poll.Until(s.t, fmt.Sprintf("%+v has stopped or read partition %d", s.serviceConfig, p), func() bool {
			return syncutil.Closed(s.stopped) || s.topic.Committed(p) == end
		})
	}
	if syncutil.Closed(s.stopped) {
		return fmt.Errorf("the app has stopped: %w", s.result)
	}
	return nil
}

// requireExact requires one effect of each event that was not skipped on purpose.
func (s *service) requireExact() {
	s.t.Helper()
	require.NoError(s.t, s.catchUp())
	want := len(s.sent) - s.skipped
	require.Equal(s.t, want, s.db.Int(s.t, "select count(distinct event) from %s.effects"), "events with an effect: %+v", s.serviceConfig)
	require.Equal(s.t, want, s.db.Int(s.t, "select count(*) from %s.effects"), "effects: %+v", s.serviceConfig)
}

// requireStop requires that the app stops for lack of an offset, and that a restart does not change that.
func (s *service) requireStop() {
	s.t.Helper()
	require.ErrorIs(s.t, s.catchUp(), kafka.ErrOffsetOutOfRange, "%+v", s.serviceConfig)
	s.run()
	require.ErrorIs(s.t, s.catchUp(), kafka.ErrOffsetOutOfRange, "%+v", s.serviceConfig)
}

func (s *service) deleteGroup() {
	deleted, err := s.topic.API.DeleteGroups(s.t.Context(), &kafkago.DeleteGroupsRequest{GroupIDs: []string{s.topic.Group}})
	require.NoError(s.t, err)
	require.NoError(s.t, deleted.Errors[s.topic.Group])
}
