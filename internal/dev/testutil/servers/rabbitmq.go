package servers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	rabbitMQStartLimit = 4 * time.Minute

	// rabbitMQNode need not be unique, because each server has a private epmd. A fixed name lets
	// a restarted node find its data.
	rabbitMQNode = "ackafter@localhost"

	// The ports of an instance.
	amqpPort         = 0
	distributionPort = 1 // Erlang distribution
	epmdPort         = 2 // Erlang's name service
	rabbitMQPorts    = 3
)

// RabbitMQConfig configures a private RabbitMQ server. The zero value is ready to use.
type RabbitMQConfig struct {
	// ConsumerTimeout is how long a consumer may leave a delivery without an
	// acknowledgement; the broker checks it at least once a minute. Zero means
	// RabbitMQ's default of 30 minutes.
	ConsumerTimeout time.Duration
	// Settings are added to rabbitmq.conf.
	Settings map[string]string
	// Plugins are enabled, such as rabbitmq_management.
	Plugins []string
	// Detached lets the server outlive this process.
	Detached bool
}

// RabbitMQ is a private RabbitMQ server. It is safe for concurrent use.
type RabbitMQ struct {
	instance *instance
	config   RabbitMQConfig
	node     string    // Erlang node name
	epmd     *instance // runs the port mapper; differs from instance in a cluster
}

// StartRabbitMQ starts a server in dir and waits until it accepts a login. It reuses existing
// data in dir.
func StartRabbitMQ(ctx context.Context, dir string, config RabbitMQConfig) (*RabbitMQ, error) {
	i, err := openInstance(ctx, "rabbitmq", dir, rabbitMQPorts, config.Detached)
	if err != nil {
		return nil, err
	}
	r := &RabbitMQ{instance: i, config: config, node: rabbitMQNode, epmd: i}
	i.data = filepath.Join(i.dir, dataName)
	if err := r.Start(ctx); err != nil {
		return nil, errors.Join(err, i.release())
	}
	return r, nil
}

// URL returns the server's address. It stays the same over Stop, Kill and
// Start.
func (r *RabbitMQ) URL() string { return r.instance.url }

// Start starts the server again after Stop or Kill, and returns when it
// accepts a login.
func (r *RabbitMQ) Start(ctx context.Context) error {
	return r.instance.start(ctx, rabbitMQStartLimit, r.attempt)
}

// Stop shuts the server down gracefully. Durable queues and their
// persistent messages remain.
func (r *RabbitMQ) Stop(ctx context.Context) error { return r.instance.stop(ctx, false) }

// Kill sends SIGKILL to the server. Confirmed messages in durable queues survive, except that
// RabbitMQ 3.10 can lose a queue declared within the last second.
func (r *RabbitMQ) Kill(ctx context.Context) error { return r.instance.stop(ctx, true) }

// Close stops the server and deletes its data. Its log remains in dir.
func (r *RabbitMQ) Close() error { return r.instance.close(context.Background()) }

func (r *RabbitMQ) attempt(ctx context.Context) error {
	i := r.instance
	i.setURL("amqp://guest:guest@" + loopback(i.port(amqpPort)) + "/")
	server, err := Binary("rabbitmq-server")
	if err != nil {
		return err
	}
	if err := r.writeFiles(); err != nil {
		return err
	}
	if err := r.startEPMD(ctx); err != nil {
		return err
	}
	if _, err := i.launch(ctx, processSpec{
		name: "rabbitmq", path: server, env: r.environment(), cwd: i.data,
		stopSignal: syscall.SIGTERM, killSignal: syscall.SIGKILL,
	}); err != nil {
		return err
	}
	return i.awaitReady(ctx, func(ctx context.Context) error { return PingRabbitMQ(ctx, i.url) })
}

// startEPMD starts a private Erlang port mapper. Otherwise the node would start a global one
// that outlives the test.
func (r *RabbitMQ) startEPMD(ctx context.Context) error {
	i := r.instance
	if r.epmd != i {
		return nil
	}
	epmd, err := Binary("epmd")
	if err != nil {
		return err
	}
	if _, err := i.launch(ctx, processSpec{
		name: "epmd", path: epmd, env: r.epmdEnvironment(), cwd: i.data,
		stopSignal: syscall.SIGTERM, killSignal: syscall.SIGKILL,
	}); err != nil {
		return err
	}
	return i.awaitReady(ctx, func(ctx context.Context) error {
		// The node starts another epmd if this one is not ready.
		cmd := exec.CommandContext(ctx, epmd, "-names")
		cmd.Env = childEnvironment(r.epmdEnvironment())
		if output, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("epmd -names: %w: %s", err, output)
		}
		return nil
	})
}

func (r *RabbitMQ) epmdEnvironment() []string {
	return environment("ERL_EPMD_PORT", strconv.Itoa(r.epmd.port(epmdPort)), "ERL_EPMD_ADDRESS", "127.0.0.1")
}

// PingRabbitMQ reports an error unless the server at url accepts a login.
func PingRabbitMQ(ctx context.Context, url string) error {
	dialer := net.Dialer{Timeout: 5 * time.Second}
	dial := func(network, address string) (net.Conn, error) {
		conn, err := dialer.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		// For the login; the client's heartbeats take over after it.
		return conn, conn.SetDeadline(time.Now().Add(10 * time.Second))
	}
	conn, err := amqp.DialConfig(url, amqp.Config{Dial: dial})
	if err != nil {
		return fmt.Errorf("log in to RabbitMQ: %w", err)
	}
	channel, err := conn.Channel()
	if err != nil {
		return errors.Join(fmt.Errorf("open a channel: %w", err), conn.Close())
	}
	return errors.Join(channel.Close(), conn.Close())
}
