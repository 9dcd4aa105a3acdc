package servers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// clusterID derives an ID from the controllers' addresses, so that only the nodes of one cluster
// share it. Kafka expects 16 bytes in base64.
func (k *Kafka) clusterID() string {
	controllers := cmp.Or(k.config.Settings["controller.quorum.voters"], loopback(k.instance.port(controllerPort)))
	return fmt.Sprintf("ackafter%08xAAAAAA", crc32.ChecksumIEEE([]byte(controllers))+k.renewals.Load())
}

// javaArguments tunes the JVM for low memory use and fast startup.
func javaArguments(jars, class string, args ...string) []string {
	return append([]string{
		"-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
		"-Dlog4j2.level=WARN", "-cp", filepath.Join(jars, "*"), class,
	}, args...)
}

func (k *Kafka) propertiesFile() string { return filepath.Join(k.instance.data, "server.properties") }

func (k *Kafka) formattedFile() string { return filepath.Join(k.instance.data, "formatted") }

// writeFiles writes the configuration, and formats the storage the first time.
func (k *Kafka) writeFiles(ctx context.Context, java, jars string) error {
	if err := os.MkdirAll(k.instance.data, 0o700); err != nil {
		return fmt.Errorf("create the directory of Kafka: %w", err)
	}
	if err := os.WriteFile(k.propertiesFile(), []byte(k.properties()), 0o600); err != nil {
		return fmt.Errorf("configure Kafka: %w", err)
	}
	logs := filepath.Join(k.instance.data, "logs")
	formatted := k.formattedFile()
	if _, err := os.Stat(formatted); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// A crash during the first start may leave partially formatted storage.
	if err := os.RemoveAll(logs); err != nil {
		return fmt.Errorf("remove an unfinished storage of Kafka: %w", err)
	}
	format := exec.CommandContext(ctx, java, javaArguments(jars, "kafka.tools.StorageTool",
		"format", "--cluster-id", k.clusterID(), "--config", k.propertiesFile())...)
	format.Env = childEnvironment(nil)
	if output, err := format.CombinedOutput(); err != nil {
		return fmt.Errorf("format the storage of Kafka: %w\n%s", err, strings.TrimSpace(string(output)))
	}
	if err := os.WriteFile(formatted, nil, 0o600); err != nil {
		return fmt.Errorf("mark the Kafka storage as formatted: %w", err)
	}
	return nil
}

func (k *Kafka) properties() string {
	broker := loopback(k.instance.port(kafkaPort))
	controller := loopback(k.instance.port(controllerPort))
	settings := map[string]string{
		"process.roles":                  "broker,controller",
		"node.id":                        "1",
		"controller.quorum.voters":       "1@" + controller,
		"listeners":                      "BROKER://" + broker + ",CONTROLLER://" + controller,
		"advertised.listeners":           "BROKER://" + broker,
		"listener.security.protocol.map": "BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT",
		"inter.broker.listener.name":     "BROKER",
		"controller.listener.names":      "CONTROLLER",
		"log.dirs":                       filepath.Join(k.instance.data, "logs"),
		// Otherwise a misspelled topic would look like an empty one.
		"auto.create.topics.enable": "false",
		// Members come and go often in tests.
		"group.initial.rebalance.delay.ms": "0",
		"group.min.session.timeout.ms":     "1000",
	}
	// These internal topics default to 50 partitions and three replicas.
	for _, topic := range []string{"offsets.topic.", "transaction.state.log.", "share.coordinator.state.topic."} {
		settings[topic+"num.partitions"] = strconv.Itoa(3)
		settings[topic+"replication.factor"] = strconv.Itoa(1)
	}
	settings["transaction.state.log.min.isr"] = "1"
	settings["share.coordinator.state.topic.min.isr"] = "1"
	for _, l := range k.config.Listeners {
		for name, value := range map[string]string{
			"listeners":                      l.Name + "://" + l.Address,
			"advertised.listeners":           l.Name + "://" + l.Address,
			"listener.security.protocol.map": l.Name + ":" + l.Protocol,
		} {
			settings[name] += "," + value
		}
	}
	maps.Copy(settings, k.config.Settings)
	var lines strings.Builder
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		lines.WriteString(name + "=" + settings[name] + "\n")
	}
	return lines.String()
}
