package kfake

import (
	"context"
	"testing"
	"time"

	"github.com/segmentio/kafka-go/sasl"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	kgosasl "github.com/twmb/franz-go/pkg/sasl"

	"github.com/ackafter/ackafter/brokers/franz"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
)

// client is one of the two Kafka sources. Tests configure both with a kafka.Config.
type client string

const (
	builtIn client = "kafka"
	franzGo client = "franz"
)

// eachClient runs test in parallel on both clients.
func eachClient(t *testing.T, test func(*testing.T, client)) {
	t.Parallel()
	for _, with := range []client{builtIn, franzGo} {
		t.Run(string(with), func(t *testing.T) {
			t.Parallel()
			test(t, with)
		})
	}
}

// simulateEach is [simulate] on both clients.
func simulateEach(t *testing.T, test func(*testing.T, client)) {
	t.Parallel()
	for _, with := range []client{builtIn, franzGo} {
		t.Run(string(with), func(t *testing.T) {
			simulate(t, func(t *testing.T) { test(t, with) })
		})
	}
}

// onlyBuiltIn returns the client of a test that cannot apply to package franz.
func onlyBuiltIn(t *testing.T, why reason) client {
	t.Logf("not tested on package franz, because %s", why)
	return builtIn
}

// reason says why a test does not run on package franz.
type reason string

const (
	noMemberChecks reason = "it does not examine the other members of its group"
	noStallCheck   reason = "it only logs an open transaction; see TestFranzWarnsOfATransactionThatStaysOpen"
	noSuchSetting  reason = "franz-go has its own backoff and timeouts"
	fixedRack      reason = "franz-go names its rack in every fetch, so the leader keeps choosing the replica"
	ownProtocol    reason = "the test depends on requests that franz-go does not send"
)

// says returns the wording of the client.
func (c client) says(builtInText, franzText string) string {
	if c == builtIn {
		return builtInText
	}
	return franzText
}

// source has the methods that the sources of both clients have.
type source interface {
	consumer.Source
	consumer.Checker
	consumer.HealthReporter
	ReportLag(func(topic string, partition int, lag int64))
}

func (c client) source(t *testing.T, config kafka.Config) source {
	t.Helper()
	if c == builtIn {
		return newSource(t, config)
	}
	s, err := franz.New(franz.Config{
		Options: optionsFor(config), MaxUncommitted: config.MaxUncommitted, CommitInterval: config.CommitInterval, Logger: config.Logger,
	})
	require.NoError(t, err)
	return s
}

// optionsFor translates the settings that c has. All others keep the defaults of package franz.
func optionsFor(c kafka.Config) []kgo.Opt {
	options := []kgo.Opt{
		kgo.SeedBrokers(c.Brokers...), kgo.ConsumerGroup(c.Group), kgo.ConsumeTopics(c.Topics...), kgo.Rack(c.Rack),
		kgo.Balancers(kgo.CooperativeStickyBalancer(), kgo.RangeBalancer()), // as beside other clients
		kgo.DisableFetchSessions(), // so that a fault finds its partition in every fetch
	}
	add := func(set bool, option kgo.Opt) {
		if set {
			options = append(options, option)
		}
	}
	const shortest = 100 * time.Millisecond
	add(c.Dial != nil, kgo.Dialer(c.Dial))
	add(c.SASL != nil, kgo.SASL(mechanism{c.SASL}))
	add(c.ReadUncommitted, kgo.FetchIsolationLevel(kgo.ReadUncommitted()))
	add(c.Start == kafka.StartLast, kgo.ConsumeStartOffset(kgo.NewOffset().AtEnd()))
	add(c.Start == kafka.StartFirst, kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()))
	add(c.OutOfRange == kafka.OutOfRangeFirst, kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	add(c.OutOfRange == kafka.OutOfRangeLast, kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	add(c.FetchBytes > 0, kgo.FetchMaxPartitionBytes(int32(c.FetchBytes)))
	add(c.FetchWait > 0, kgo.FetchMaxWait(c.FetchWait))
	add(c.SessionTimeout > 0, kgo.SessionTimeout(c.SessionTimeout))
	add(c.HeartbeatInterval > 0, kgo.HeartbeatInterval(c.HeartbeatInterval))
	add(c.RebalanceTimeout > 0, kgo.RebalanceTimeout(c.RebalanceTimeout))
	add(c.WatchInterval > 0, kgo.MetadataMaxAge(max(c.WatchInterval, shortest)))
	add(c.WatchInterval > 0, kgo.MetadataMinAge(shortest))
	return options
}

// mechanism lets franz-go use a SASL mechanism of kafka-go.
type mechanism struct{ sasl.Mechanism }

func (m mechanism) Authenticate(ctx context.Context, _ string) (kgosasl.Session, []byte, error) {
	state, first, err := m.Start(ctx)
	return saslSession(func(challenge []byte) (bool, []byte, error) { return state.Next(ctx, challenge) }), first, err
}

type saslSession func(challenge []byte) (done bool, response []byte, err error)

func (s saslSession) Challenge(challenge []byte) (bool, []byte, error) { return s(challenge) }

// worker runs the source of either client.
type worker struct {
	*kafkatest.Worker
	Source source
}

func (c client) start(t *testing.T, config kafka.Config) *worker {
	t.Helper()
	s := c.source(t, config)
	return &worker{kafkatest.StartSource(t, s), s}
}

// lags returns the lag of each partition that s has.
func lags(s source) (all []int64) {
	s.ReportLag(func(_ string, _ int, lag int64) { all = append(all, lag) })
	return all
}

// details returns the partitions of a worker of package kafka.
func (w *worker) details() []kafka.PartitionHealth { return w.Source.(*kafka.Source).Partitions() }

// partitions returns how many partitions w has, including those whose lag is unknown.
func (w *worker) partitions() int {
	if _, ok := w.Source.(*kafka.Source); ok {
		return len(w.details())
	}
	return len(lags(w.Source))
}
