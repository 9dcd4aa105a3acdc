package servers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/segmentio/kafka-go"
)

const (
	kafkaStartLimit = 4 * time.Minute

	// The ports of an instance.
	kafkaPort      = 0
	controllerPort = 1
	kafkaPorts     = 2
)

// KafkaConfig configures a private Kafka server. The zero value is ready to use.
type KafkaConfig struct {
	// Listeners are opened in addition to the one at URL.
	Listeners []KafkaListener
	// Settings are added to server.properties.
	Settings map[string]string
	// Detached lets the server outlive this process.
	Detached bool
}

// KafkaListener is a listener address and its security protocol.
type KafkaListener struct {
	Name     string // in upper case
	Protocol string // such as SASL_SSL
	Address  string // host:port
}

// Kafka is a private single-node Kafka cluster. It is safe for concurrent use.
type Kafka struct {
	instance *instance
	config   KafkaConfig
	renewals atomic.Uint32 // of the cluster ID
}

// StartKafka starts a server in dir and waits until consumer groups are available. It reuses
// existing data in dir. Automatic topic creation is disabled.
func StartKafka(ctx context.Context, dir string, config KafkaConfig) (*Kafka, error) {
	i, err := openInstance(ctx, "kafka", dir, kafkaPorts, config.Detached)
	if err != nil {
		return nil, err
	}
	k := &Kafka{instance: i, config: config}
	i.data = filepath.Join(i.dir, dataName)
	if err := k.Start(ctx); err != nil {
		return nil, errors.Join(err, i.release())
	}
	return k, nil
}

// URL returns the server's address, host:port. It stays the same over Stop,
// Kill and Start.
func (k *Kafka) URL() string { return k.instance.url }

// Brokers returns the addresses for a client's configuration.
func (k *Kafka) Brokers() []string { return splitBrokers(k.URL()) }

// Start starts the server again after Stop or Kill, and returns when groups
// can be joined.
func (k *Kafka) Start(ctx context.Context) error {
	return k.instance.start(ctx, kafkaStartLimit, k.attempt)
}

// Stop shuts the server down gracefully.
func (k *Kafka) Stop(ctx context.Context) error { return k.instance.stop(ctx, false) }

// Kill sends SIGKILL to the server. Acknowledged records survive in the page cache.
func (k *Kafka) Kill(ctx context.Context) error { return k.instance.stop(ctx, true) }

// Rebuild kills the server, and starts an empty one at the same address.
func (k *Kafka) Rebuild(ctx context.Context, newClusterID bool) error {
	if err := k.Kill(ctx); err != nil {
		return err
	}
	if err := os.Remove(k.formattedFile()); err != nil {
		return fmt.Errorf("mark the Kafka storage as unformatted: %w", err)
	}
	if newClusterID {
		k.renewals.Add(1)
	}
	return k.Start(ctx)
}

// Close stops the server and deletes its data. Its log remains in dir.
func (k *Kafka) Close() error { return k.instance.close(context.Background()) }

func (k *Kafka) attempt(ctx context.Context) error {
	i := k.instance
	i.setURL(loopback(i.port(kafkaPort)))
	java, err := Binary("java")
	if err != nil {
		return err
	}
	jars, err := kafkaJars(ctx)
	if err != nil {
		return err
	}
	if err := k.writeFiles(ctx, java, jars); err != nil {
		return err
	}
	if _, err := i.launch(ctx, processSpec{
		name: "kafka", path: java, args: javaArguments(jars, "kafka.Kafka", k.propertiesFile()), cwd: i.data,
		stopSignal: syscall.SIGTERM, killSignal: syscall.SIGKILL,
	}); err != nil {
		return err
	}
	return i.awaitReady(ctx, func(ctx context.Context) error { return pingGroups(ctx, i.url) })
}

// KafkaConsumerGroups returns a command that runs kafka-consumer-groups. The first call downloads that tool.
func KafkaConsumerGroups(ctx context.Context, args ...string) (*exec.Cmd, error) {
	java, err := Binary("java")
	if err != nil {
		return nil, err
	}
	jars, err := Jars(ctx, "kafka-tools-"+KafkaVersion(), Artifact{"org.apache.kafka", "kafka-tools", KafkaVersion()})
	if err != nil {
		return nil, err
	}
	return exec.CommandContext(ctx, java, javaArguments(jars, "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", args...)...), nil
}

// PingKafka requests cluster metadata from brokers, a comma-separated list of host:port.
func PingKafka(ctx context.Context, brokers string) error {
	return withKafkaClient(ctx, brokers, func(ctx context.Context, client *kafka.Client) error {
		_, err := client.Metadata(ctx, &kafka.MetadataRequest{})
		return err
	})
}

// pingGroups checks that a group coordinator is available. The first call makes the broker
// create its offsets topic.
func pingGroups(ctx context.Context, brokers string) error {
	return withKafkaClient(ctx, brokers, func(ctx context.Context, client *kafka.Client) error {
		found, err := client.FindCoordinator(ctx, &kafka.FindCoordinatorRequest{
			Key: "ackafter-ping", KeyType: kafka.CoordinatorKeyTypeConsumer,
		})
		if err == nil {
			err = found.Error
		}
		return err
	})
}

func withKafkaClient(ctx context.Context, brokers string, use func(context.Context, *kafka.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	transport := &kafka.Transport{Context: ctx}
	defer transport.CloseIdleConnections()
	if err := use(ctx, &kafka.Client{Addr: kafka.TCP(splitBrokers(brokers)...), Transport: transport}); err != nil {
		return fmt.Errorf("ping Kafka at %s: %w", brokers, err)
	}
	return nil
}
