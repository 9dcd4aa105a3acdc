package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/util/validate"
)

// dialer selects the node and the credentials for each connection of a Source, Publisher or
// DeadLetter. It is safe for concurrent use.
type dialer struct {
	config Config // with defaults applied
	nodes  []node
	first  atomic.Int64 // index of the node to try first
}

// newDialer returns a dialer and the errors in c. With an error, the dialer must not connect. The errors name the
// fields of typeName, which is the struct that the user has written.
func newDialer(c Config, typeName string) (*dialer, error) {
	v := &validate.Errors{Prefix: "rabbitmq: " + typeName + "."}
	d := &dialer{config: c.withDefaults()}
	var err error
	d.nodes, err = parseNodes(d.config)
	if err != nil {
		v.Addf("%w", err)
	}
	return d, c.validate(v)
}

// connect tries each node once, and returns the first connection on which setup succeeds. If all
// fail, the error is an outage unless a node rejected the configuration.
func (d *dialer) connect(ctx context.Context, setup func(*connection) error) (*connection, error) {
	sasl, err := d.login(ctx)
	if err != nil {
		return nil, err
	}
	var rejected error
	var failures []error
	first := int(d.first.Load())
	for i := range d.nodes {
		n := d.nodes[(first+i)%len(d.nodes)]
		n.config.AMQP.SASL = sasl
		l, err := n.connect(ctx, setup)
		if err == nil {
			return l, nil
		}
		failures = append(failures, err)
		if !errors.Is(err, consumer.ErrOutage) {
			rejected = cmp.Or(rejected, err)
		}
		d.avoid(&n)
		// All nodes have the same users, and each delays the rejection of a login by seconds.
		if ctx.Err() != nil || errors.As(err, new(*loginClosedError)) {
			break
		}
	}
	if rejected != nil {
		return nil, withOtherCauses(rejected, failures)
	}
	err = errors.Join(failures...)
	return nil, brokers.Outage(err, "%s", strings.ReplaceAll(err.Error(), "\nrabbitmq: ", "; "))
}

// withOtherCauses appends the distinct texts of failures to err, because a fault of one node, such
// as its certificate, does not explain why the others failed. The result wraps only err.
func withOtherCauses(err error, failures []error) error {
	for _, failure := range failures {
		if text := strings.TrimPrefix(failure.Error(), "rabbitmq: "); !strings.Contains(err.Error(), text) {
			err = fmt.Errorf("%w; %s", err, text)
		}
	}
	return err
}

// avoid makes a failed node the last one to be tried. Otherwise an unresponsive node would cost
// every connection a DialTimeout, or all the time of a caller with a shorter deadline.
func (d *dialer) avoid(n *node) {
	d.first.CompareAndSwap(int64(n.index), int64((n.index+1)%len(d.nodes)))
}

// login returns the SASL mechanisms for a new connection. Nil means those of the URL.
func (d *dialer) login(ctx context.Context) ([]amqp.Authentication, error) {
	if d.config.Credentials == nil {
		return d.config.AMQP.SASL, nil
	}
	ctx, cancel := context.WithTimeout(ctx, d.config.DialTimeout)
	defer cancel()
	user, password, err := d.config.Credentials(ctx)
	if err != nil {
		return nil, outage(err, "Config.Credentials failed: %v", err)
	}
	return []amqp.Authentication{&amqp.PlainAuth{Username: user, Password: password}}, nil
}
