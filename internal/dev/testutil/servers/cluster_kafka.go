package servers

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha512"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

// KafkaSessionLifetime is how often a client of a KafkaCluster must authenticate again.
const KafkaSessionLifetime = 20 * time.Second

// The additional ports of a cluster node.
const (
	kafkaSecurePort = kafkaPorts + iota
	kafkaMutualPort
	kafkaReplicaPort
	kafkaClusterPorts
)

// KafkaCluster is three Kafka nodes, each both broker and controller. Topics default to
// min.insync.replicas=2.
type KafkaCluster struct {
	// Nodes is indexed by broker ID.
	Nodes []*Kafka
	// Plain lists addresses without TLS or SASL, whose clients have every permission.
	Plain []string
	// Secure lists addresses with TLS, SCRAM-SHA-512 and ACLs. Mutual also requires a client
	// certificate.
	Secure, Mutual []string
	// Certificate is that of the nodes, which also accept it from clients.
	Certificate *Certificate

	links replicaLinks
}

// StartKafkaCluster starts a cluster with its data in the empty directory dir.
func StartKafkaCluster(ctx context.Context, dir string) (*KafkaCluster, error) {
	certificate, err := NewCertificate(dir)
	if err != nil {
		return nil, err
	}
	c := &KafkaCluster{Certificate: certificate}
	var voters []string
	for id := range clusterSize {
		i, err := openInstance(ctx, "kafka", filepath.Join(dir, strconv.Itoa(id)), kafkaClusterPorts, false)
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		i.data = filepath.Join(i.dir, dataName)
		i.everReady = true // the other nodes know the ports, so they must not change
		c.Nodes = append(c.Nodes, &Kafka{instance: i})
		c.Plain = append(c.Plain, loopback(i.port(kafkaPort)))
		c.Secure = append(c.Secure, loopback(i.port(kafkaSecurePort)))
		c.Mutual = append(c.Mutual, loopback(i.port(kafkaMutualPort)))
		voters = append(voters, fmt.Sprintf("%d@%s", id, loopback(i.port(controllerPort))))
	}
	for id, node := range c.Nodes {
		replication := loopback(node.instance.port(kafkaReplicaPort))
		proxy, err := c.links.listen(id, replication)
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		node.config = c.nodeConfig(id, voters, replication, proxy)
	}
	if err := startTogether(ctx, c.Nodes, (*Kafka).Start); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// nodeConfig makes a node listen for its followers at replication, which they reach through proxy.
func (c *KafkaCluster) nodeConfig(id int, voters []string, replication, proxy string) KafkaConfig {
	const login = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
	return KafkaConfig{
		Listeners: []KafkaListener{{"SECURE", "SASL_SSL", c.Secure[id]}, {"MUTUAL", "SASL_SSL", c.Mutual[id]}, {"REPLICA", "PLAINTEXT", replication}},
		Settings: map[string]string{
			"node.id":                          strconv.Itoa(id),
			"controller.quorum.voters":         strings.Join(voters, ","),
			"offsets.topic.replication.factor": strconv.Itoa(clusterSize),
			"min.insync.replicas":              "2",

			"advertised.listeners":       fmt.Sprintf("BROKER://%s,SECURE://%s,MUTUAL://%s,REPLICA://%s", c.Plain[id], c.Secure[id], c.Mutual[id], proxy),
			"inter.broker.listener.name": "REPLICA",
			"replica.lag.time.max.ms":    "8000",
			"broker.rack":                c.Rack(id),
			"replica.selector.class":     "org.apache.kafka.common.replica.RackAwareReplicaSelector",

			"authorizer.class.name":     "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"super.users":               "User:ANONYMOUS",
			"sasl.enabled.mechanisms":   "SCRAM-SHA-512",
			"connections.max.reauth.ms": strconv.FormatInt(KafkaSessionLifetime.Milliseconds(), 10),
			"ssl.keystore.type":         "PEM",
			"ssl.keystore.location":     c.Certificate.BundleFile,
			"ssl.truststore.type":       "PEM",
			"ssl.truststore.location":   c.Certificate.CAFile,

			"listener.name.secure.scram-sha-512.sasl.jaas.config": login,
			"listener.name.mutual.scram-sha-512.sasl.jaas.config": login,
			"listener.name.mutual.ssl.client.auth":                "required",

			// Three nodes share a small machine with the test.
			"num.network.threads":            "1",
			"num.io.threads":                 "2",
			"background.threads":             "2",
			"group.coordinator.threads":      "1",
			"log.cleaner.dedupe.buffer.size": "2097152",
			"broker.heartbeat.interval.ms":   "500",
			"broker.session.timeout.ms":      "6000",
		},
	}
}

// Close kills the nodes and deletes their data. A graceful shutdown would wait for a majority.
func (c *KafkaCluster) Close() (err error) {
	for _, node := range c.Nodes {
		err = errors.Join(err, node.Kill(context.Background()), node.Close())
	}
	c.links.close()
	return err
}

// AddUser creates a SCRAM-SHA-512 user who may use the topics and groups whose names begin with
// prefix. The nodes learn of the user before they learn of a topic that is created later.
func (c *KafkaCluster) AddUser(ctx context.Context, name, password, prefix string) error {
	const iterations = 4096
	salted, err := pbkdf2.Key(sha512.New, password, []byte(name), iterations, sha512.Size)
	if err != nil {
		return err
	}
	allow := func(resource kafka.ResourceType, operation kafka.ACLOperationType) kafka.ACLEntry {
		return kafka.ACLEntry{
			ResourceType: resource, ResourceName: prefix, ResourcePatternType: kafka.PatternTypePrefixed,
			Principal: "User:" + name, Host: "*", Operation: operation, PermissionType: kafka.ACLPermissionTypeAllow,
		}
	}
	return c.Admin(ctx, func(ctx context.Context, client *kafka.Client) error {
		user, err := client.AlterUserScramCredentials(ctx, &kafka.AlterUserScramCredentialsRequest{
			Upsertions: []kafka.UserScramCredentialsUpsertion{{
				Name: name, Mechanism: kafka.ScramMechanismSha512, Iterations: iterations, Salt: []byte(name), SaltedPassword: salted,
			}},
		})
		if err != nil {
			return err
		}
		acls, err := client.CreateACLs(ctx, &kafka.CreateACLsRequest{ACLs: []kafka.ACLEntry{
			allow(kafka.ResourceTypeGroup, kafka.ACLOperationTypeRead),
			allow(kafka.ResourceTypeTopic, kafka.ACLOperationTypeRead),
			allow(kafka.ResourceTypeTopic, kafka.ACLOperationTypeWrite),
			allow(kafka.ResourceTypeTopic, kafka.ACLOperationTypeDescribeConfigs),
		}})
		if err != nil {
			return err
		}
		return errors.Join(append(acls.Errors, user.Results[0].Error)...)
	})
}

// CreateTopic creates a topic and waits until its replicas are in sync.
func (c *KafkaCluster) CreateTopic(ctx context.Context, name string, partitions, replicas int) error {
	err := c.Admin(ctx, func(ctx context.Context, client *kafka.Client) error {
		created, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{
			Topics: []kafka.TopicConfig{{Topic: name, NumPartitions: partitions, ReplicationFactor: replicas}},
		})
		if err != nil {
			return err
		}
		return created.Errors[name]
	})
	if err != nil {
		return err
	}
	return c.AwaitPartitions(ctx, name, func(p kafka.Partition) bool { return len(p.Isr) == replicas })
}

// AwaitPartitions waits until every partition of a topic has a leader and satisfies ready.
func (c *KafkaCluster) AwaitPartitions(ctx context.Context, topic string, ready func(kafka.Partition) bool) error {
	var partitions []kafka.Partition
	var err error
	if !pollUntil(ctx, kafkaStartLimit, func() bool {
		partitions, err = c.Partitions(ctx, topic)
		return len(partitions) > 0 && !slices.ContainsFunc(partitions, func(p kafka.Partition) bool {
			return p.Leader.Host == "" || !ready(p)
		})
	}) {
		return errors.Join(fmt.Errorf("the partitions of %s are not ready: %v", topic, partitions), err)
	}
	return nil
}

// Partitions returns the current leaders and replicas of a topic.
func (c *KafkaCluster) Partitions(ctx context.Context, topic string) (partitions []kafka.Partition, err error) {
	err = c.Admin(ctx, func(ctx context.Context, client *kafka.Client) error {
		metadata, err := client.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{topic}})
		if err != nil {
			return err
		}
		partitions = metadata.Topics[0].Partitions
		return metadata.Topics[0].Error
	})
	return partitions, err
}

// Admin calls use with a new client that has every permission.
func (c *KafkaCluster) Admin(ctx context.Context, use func(context.Context, *kafka.Client) error) error {
	return withKafkaClient(ctx, strings.Join(c.Plain, ","), use)
}
