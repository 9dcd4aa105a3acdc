package servers

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// amqpsPort is the additional port of a cluster node.
const amqpsPort = rabbitMQPorts

// RabbitMQCluster is three RabbitMQ nodes.
type RabbitMQCluster struct {
	Nodes []*RabbitMQ
	// Mutual lists the nodes' amqps URLs, which require a client certificate. They omit the login,
	// which is guest with the password guest.
	Mutual []string
	// Certificate is that of the nodes, which also accept it from clients.
	Certificate *Certificate

	epmd *instance // shared, so that the nodes find each other
}

// StartRabbitMQCluster starts a cluster with its data in the empty directory dir.
func StartRabbitMQCluster(ctx context.Context, dir string) (*RabbitMQCluster, error) {
	certificate, err := NewCertificate(dir)
	if err != nil {
		return nil, err
	}
	epmd, err := openInstance(ctx, "epmd", filepath.Join(dir, "epmd"), rabbitMQPorts, false)
	if err != nil {
		return nil, err
	}
	c := &RabbitMQCluster{Certificate: certificate, epmd: epmd}
	if err := c.start(ctx, dir); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *RabbitMQCluster) start(ctx context.Context, dir string) error {
	mapper := &RabbitMQ{instance: c.epmd, epmd: c.epmd}
	if err := c.epmd.start(ctx, rabbitMQStartLimit, mapper.startEPMD); err != nil {
		return err
	}
	cookie := rand.Text()
	for n := range clusterSize {
		if err := c.addNode(ctx, filepath.Join(dir, strconv.Itoa(n)), cookie); err != nil {
			return err
		}
	}
	if err := c.Nodes[0].Start(ctx); err != nil {
		return err
	}
	return startTogether(ctx, c.Nodes[1:], (*RabbitMQ).Start)
}

// addNode configures a node that joins the first one when it starts.
func (c *RabbitMQCluster) addNode(ctx context.Context, dir, cookie string) error {
	i, err := openInstance(ctx, "rabbitmq", dir, amqpsPort+1, false)
	if err != nil {
		return err
	}
	i.data = filepath.Join(i.dir, dataName)
	i.everReady = true // the settings contain a port, so it must not change
	name := fmt.Sprintf("ackafter%d@localhost", len(c.Nodes))
	address := loopback(i.port(amqpsPort))
	settings := map[string]string{
		"listeners.ssl.1":                  address,
		"ssl_options.cacertfile":           c.Certificate.CAFile,
		"ssl_options.certfile":             c.Certificate.CertFile,
		"ssl_options.keyfile":              c.Certificate.KeyFile,
		"ssl_options.verify":               "verify_peer",
		"ssl_options.fail_if_no_peer_cert": "true",
	}
	if len(c.Nodes) > 0 {
		settings["cluster_formation.peer_discovery_backend"] = "classic_config"
		settings["cluster_formation.classic_config.nodes.1"] = c.Nodes[0].node
		settings["cluster_formation.classic_config.nodes.2"] = name
	}
	c.Nodes = append(c.Nodes, &RabbitMQ{instance: i, config: RabbitMQConfig{Settings: settings}, node: name, epmd: c.epmd})
	c.Mutual = append(c.Mutual, "amqps://"+address)
	home := filepath.Join(i.data, "home")
	return errors.Join(os.MkdirAll(home, 0o700), os.WriteFile(filepath.Join(home, ".erlang.cookie"), []byte(cookie), 0o600))
}

// Close kills the nodes and deletes their data.
func (c *RabbitMQCluster) Close() (err error) {
	for _, node := range c.Nodes {
		err = errors.Join(err, node.Kill(context.Background()), node.Close())
	}
	return errors.Join(err, c.epmd.close(context.Background()))
}
