package servers

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

const (
	elasticMQVersion   = "1.7.1"
	emulatorStartLimit = 3 * time.Minute
)

// Emulator is a private, in-memory emulator of a managed broker. It is safe for concurrent use.
type Emulator struct{ instance *instance }

// StartElasticMQ starts an SQS emulator that logs to dir. The first call downloads about 40 MB.
func StartElasticMQ(ctx context.Context, dir string) (*Emulator, error) {
	jars, err := Jars(ctx, "elasticmq-"+elasticMQVersion, Artifact{"org.elasticmq", "elasticmq-server_2.13", elasticMQVersion})
	if err != nil {
		return nil, err
	}
	return startEmulator(ctx, "elasticmq", dir, func(port string) []string {
		return []string{
			"-Drest-sqs.bind-hostname=127.0.0.1", "-Drest-sqs.bind-port=" + port, "-Drest-stats.enabled=false",
			"-Dnode-address.host=127.0.0.1", "-Dnode-address.port=" + port,
			"-cp", filepath.Join(jars, "*"), "org.elasticmq.server.Main",
		}
	})
}

// StartPubSub starts the Pub/Sub emulator of the Google Cloud CLI, which logs to dir. It returns
// a *MissingProgramError if the emulator is not installed.
func StartPubSub(ctx context.Context, dir string) (*Emulator, error) {
	// The jar is run directly, because gcloud looks for credentials and updates.
	var jars []string
	gcloud, err := Binary("gcloud")
	if err == nil {
		gcloud, err = filepath.EvalSymlinks(gcloud)
	}
	if err == nil {
		jars, err = filepath.Glob(filepath.Join(gcloud, "../../platform/pubsub-emulator/lib/cloud-pubsub-emulator-*.jar"))
	}
	if err != nil || len(jars) == 0 {
		return nil, &MissingProgramError{Program: "cloud-pubsub-emulator", Package: "google-cloud-cli-pubsub-emulator"}
	}
	return startEmulator(ctx, "pubsub", dir, func(port string) []string {
		return []string{"-jar", jars[0], "--host=127.0.0.1", "--port=" + port}
	})
}

func startEmulator(ctx context.Context, name, dir string, args func(port string) []string) (*Emulator, error) {
	java, err := Binary("java")
	if err != nil {
		return nil, err
	}
	i, err := openInstance(ctx, name, dir, 1, false)
	if err != nil {
		return nil, err
	}
	i.data = filepath.Join(i.dir, dataName)
	err = i.start(ctx, emulatorStartLimit, func(ctx context.Context) error {
		i.setURL(loopback(i.port(0)))
		if _, err := i.launch(ctx, processSpec{
			name: name, path: java, cwd: i.dir, stopSignal: syscall.SIGKILL, killSignal: syscall.SIGKILL,
			args: append([]string{"-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"}, args(strconv.Itoa(i.port(0)))...),
		}); err != nil {
			return err
		}
		return i.awaitReady(ctx, func(ctx context.Context) error {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", i.url)
			if err != nil {
				return err
			}
			return conn.Close()
		})
	})
	if err != nil {
		return nil, errors.Join(err, i.release())
	}
	return &Emulator{i}, nil
}

// Address returns the emulator's host:port, on loopback.
func (e *Emulator) Address() string { return e.instance.url }

// Close stops the emulator.
func (e *Emulator) Close() error { return e.instance.close(context.Background()) }
