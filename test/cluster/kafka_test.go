//go:build unix && cluster

package cluster

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/scram"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/brokerlink"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

const (
	user, password    = "shop", "correct"
	partitions        = 6
	unreplicatedTopic = "shop.unreplicated"
	replicaLifetime   = 15 * time.Second // until a source asks the leader for a replica again
)

// Guarantee: B4.
func TestKafka(t *testing.T) {
	ctx, command := t.Context(), filepath.Join(t.TempDir(), "ackafter")
	output, err := exec.CommandContext(ctx, "go", "build", "-o", command, "../../cmd/ackafter").CombinedOutput()
	require.NoError(t, err, "%s", output)
	c, err := servers.StartKafkaCluster(ctx, t.TempDir())
	servers.Require(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	require.NoError(t, c.AddUser(ctx, user, password, "shop."))
	require.NoError(t, c.CreateTopic(ctx, topic, partitions, 3))
	require.NoError(t, c.CreateTopic(ctx, unreplicatedTopic, 1, 1))

	t.Run("configuration errors", func(t *testing.T) { testKafkaErrors(t, c) })
	t.Run("check command", func(t *testing.T) { testCheckCommand(t, c, command) })
	t.Run("cut link", func(t *testing.T) { testKafkaCutLink(t, c) })
	t.Run("failover", func(t *testing.T) { testKafkaFailover(t, c) })
}

func login(t *testing.T, password string) sasl.Mechanism {
	m, err := scram.Mechanism(scram.SHA512, user, password)
	require.NoError(t, err)
	return m
}

// kafkaClients returns a source and a publisher with default timeouts.
func kafkaClients(t *testing.T, c *servers.KafkaCluster, changes ...func(*kafka.Config)) (*kafka.Source, *kafka.Publisher) {
	config := kafka.Config{
		Brokers: c.Secure, Group: "shop.billing", Topics: []string{topic},
		TLS: &tls.Config{RootCAs: c.Certificate.Roots}, SASL: login(t, password),
	}
	for _, change := range changes {
		change(&config)
	}
	source, err := kafka.New(config)
	require.NoError(t, err)
	publisher, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: config.Brokers, TLS: config.TLS, SASL: config.SASL})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, publisher.Close()) })
	return source, publisher
}

// countingSource counts streams. A rebalance replaces all of them.
type countingSource struct {
	*kafka.Source
	streams atomic.Int64
}

func (s *countingSource) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	return s.Source.Run(ctx, func(ctx context.Context, stream consumer.Stream) error {
		s.streams.Add(1)
		return serve(ctx, stream)
	})
}

// The worker reads from a follower that loses its leader. That follower reports no error, and looks
// like an idle partition.
func testKafkaCutLink(t *testing.T, c *servers.KafkaCluster) {
	ctx := t.Context()
	before, err := c.Partitions(ctx, topic)
	require.NoError(t, err)
	leader := before[0].Leader.ID
	follower := (leader + 1) % len(c.Nodes)
	source, publisher := kafkaClients(t, c, func(config *kafka.Config) { config.Rack = c.Rack(follower) })
	l := startLoad(t, publisher)
	l.noRewind = true // or the next test, which has this group and a new schema, would look like a lost database
	l.startWorker(source, consumer.HeaderID(kafka.HeaderID))
	l.awaitRound(1)
	l.awaitRound(l.rounds.Load() + 3)

	restore := c.CutLink(follower, leader)
	defer restore()
	require.NoError(t, c.AwaitPartitions(ctx, topic, func(p kafkago.Partition) bool { return p.Leader.ID != leader || len(p.Isr) == 2 }))
	took := l.awaitRound(l.rounds.Load() + 1)
	t.Logf("link from %d to %d cut: every key is current after %v", follower, leader, took.Round(time.Millisecond))
	assert.Less(t, took, replicaLifetime+recoveryLimit)

	restore()
	for _, name := range []string{topic, "__consumer_offsets"} {
		require.NoError(t, c.AwaitPartitions(ctx, name, func(p kafkago.Partition) bool { return len(p.Isr) == 3 }))
	}
	l.expectProgress("link restored")
	l.audit()
}

func testKafkaFailover(t *testing.T, c *servers.KafkaCluster) {
	ctx := t.Context()
	source, publisher := kafkaClients(t, c)
	l, first := startLoad(t, publisher), &countingSource{Source: source}
	l.startWorker(first, consumer.HeaderID(kafka.HeaderID))
	l.awaitRound(1)
	l.awaitRound(l.rounds.Load() + int64((servers.KafkaSessionLifetime+8*time.Second)/roundInterval))
	assert.EqualValues(t, partitions, first.streams.Load(), "re-authentication must not cause a rebalance")

	// The second worker has to use brokers that it discovered while its only listed one is down.
	source, _ = kafkaClients(t, c, func(config *kafka.Config) { config.Brokers = c.Secure[:1] })
	second := &countingSource{Source: source}
	l.startWorker(second, consumer.HeaderID(kafka.HeaderID))
	require.Eventually(t, func() bool { return second.streams.Load() > 0 }, timeout, 50*time.Millisecond)

	awaitInSync := func(replicas int) {
		for _, name := range []string{topic, "__consumer_offsets"} {
			require.NoError(t, c.AwaitPartitions(ctx, name, func(p kafkago.Partition) bool { return len(p.Isr) == replicas }))
		}
	}
	for id, node := range c.Nodes {
		require.NoError(t, node.Stop(ctx))
		awaitInSync(2)
		l.expectProgress("node %d stopped", id)
		require.NoError(t, node.Start(ctx))
		awaitInSync(3)
		l.expectProgress("node %d restarted", id)
	}
	current, err := c.Partitions(ctx, topic)
	require.NoError(t, err)
	leader := current[0].Leader.ID
	require.NoError(t, c.Nodes[leader].Kill(ctx))
	awaitInSync(2)
	l.expectProgress("leader %d killed and replaced", leader)
	l.audit()
}

func testKafkaErrors(t *testing.T, c *servers.KafkaCluster) {
	for want, change := range map[string]func(*kafka.Config){
		"password.*Config.SASL":                           func(k *kafka.Config) { k.SASL = login(t, "wrong") },
		"not trusted.*Config.TLS":                         func(k *kafka.Config) { k.TLS = &tls.Config{} },
		"client cert.*Config.TLS|Config.TLS.*client cert": func(k *kafka.Config) { k.Brokers = c.Mutual },
		"grant.*(Read|Write)":                             func(k *kafka.Config) { k.Topics = []string{"forbidden"} },
	} {
		source, publisher := kafkaClients(t, c, change)
		assert.Regexp(t, want, fmt.Sprint(check(t, source)))
		err := publish(t, publisher, timeout, "forbidden")[0]
		assert.Regexp(t, want, fmt.Sprint(err))
		assert.False(t, brokerlink.IsRejected(err), err)
	}
	source, _ := kafkaClients(t, c, func(k *kafka.Config) { k.Group = "forbidden" })
	assert.Regexp(t, `group "forbidden"`, fmt.Sprint(check(t, source)))
}

func testCheckCommand(t *testing.T, c *servers.KafkaCluster, command string) {
	db, mutual := pgtest.New(t), "--kafka="+c.Mutual[0]
	run := func(password string, overrides ...string) string {
		cmd := exec.CommandContext(t.Context(), command, append([]string{
			"check", "--schema", db.Schema, "--topic", topic, "--kafka", strings.Join(c.Secure, ","),
			"--kafka-sasl", "SCRAM-SHA-512", "--kafka-ca", c.Certificate.CAFile,
		}, overrides...)...)
		cmd.Env = append(os.Environ(), "DATABASE_URL="+pgtest.URL(t), "KAFKA_USERNAME="+user, "KAFKA_PASSWORD="+password)
		output, _ := cmd.CombinedOutput() // the exit status also depends on the database's settings
		return string(output)
	}
	assert.Regexp(t, "problem.*login failed.*KAFKA_PASSWORD", run("wrong"))
	assert.NotRegexp(t, "ACL|offsets", run(password))
	for want, args := range map[string][]string{
		"ok.*3 replicas":                     {mutual, "--kafka-cert", c.Certificate.CertFile, "--kafka-key", c.Certificate.KeyFile},
		"note.*only one replica":             {"--topic", unreplicatedTopic},
		"problem.*ACL is missing":            {"--topic", "forbidden"},
		"problem.*Describe on the group":     {"--group", "forbidden"},
		"offsets.*no offset in any topic":    {"--group", "shop.unknown"},
		"problem.*not trusted.*--kafka-ca":   {"--kafka-ca=", "--kafka-tls"},
		"problem.*require TLS":               {"--kafka-ca="},
		"problem.*certificate.*--kafka-cert": {mutual},
		"problem.*mechanism.*--kafka-sasl":   {"--kafka-sasl", "plain"},
		"problem.*does not use SASL":         {"--kafka-ca=", "--kafka", c.Plain[0]},
	} {
		assert.Regexp(t, want, run(password, args...))
	}
}
