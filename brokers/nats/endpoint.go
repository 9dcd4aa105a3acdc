package nats

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/ackafter/ackafter/brokers"
)

// endpoint is the part of a configuration that says how to reach the server.
type endpoint struct {
	url      string
	options  []natsgo.Option
	existing jetstream.JetStream
}

// validate names the fields as those of the type config.
func (e endpoint) validate(config string) error {
	switch {
	case e.existing != nil && (e.url != "" || len(e.options) > 0):
		return fmt.Errorf("nats: %s.JetStream is already connected, so URL and Options must be empty", config)
	case e.existing != nil:
		return nil
	case e.url == "":
		return fmt.Errorf(`nats: %s.URL is empty: set it to an address such as "nats://localhost:4222", or set JetStream`, config)
	case e.hosts() == nil && strings.IndexAny(strings.TrimSpace(e.url), `"'`) == 0:
		return fmt.Errorf("nats: %s.URL is in quotes: remove them", config)
	case e.hosts() == nil: // the URL may hold a password, so the error must not quote it
		return fmt.Errorf(`nats: %s.URL must look like "nats://user:password@host:4222", with the scheme nats, tls, ws or wss; `+
			"percent-encode special characters in the password", config)
	}
	return nil
}

// hosts returns the sorted addresses in the URL without their credentials, or nil if it is invalid.
func (e endpoint) hosts() []string {
	var hosts []string
	for server := range strings.SplitSeq(e.url, ",") {
		server = strings.TrimSuffix(strings.TrimSpace(server), "/")
		if server == "" {
			continue
		}
		if !strings.Contains(server, "://") {
			server = "nats://" + server
		}
		u, err := url.Parse(server)
		if err != nil || u.Host == "" || !slices.Contains([]string{"nats", "tls", "ws", "wss"}, u.Scheme) {
			return nil
		}
		if strings.Contains(u.Path+u.RawQuery+u.Fragment, "@") { // Host is a part of the credentials
			return nil
		}
		hosts = append(hosts, u.Host)
	}
	slices.Sort(hosts)
	return hosts
}

func (e endpoint) String() string {
	if e.existing != nil {
		return fmt.Sprintf("the connection %p", e.existing.Conn())
	}
	return strings.Join(e.hosts(), ",")
}

// connect returns a connection, which reconnects by itself. The client's dial timeout bounds it.
func (e endpoint) connect() (*connection, error) {
	if e.existing != nil {
		return &connection{js: e.existing, nc: e.existing.Conn()}, nil
	}
	defaults := []natsgo.Option{
		natsgo.Name("ackafter"),
		natsgo.MaxReconnects(-1),
		natsgo.IgnoreAuthErrorAbort(),
		natsgo.ReconnectWait(500 * time.Millisecond),
		natsgo.ReconnectBufSize(-1), // fail at once, instead of sending stale requests later
		natsgo.PingInterval(10 * time.Second),
		natsgo.FlusherTimeout(requestTimeout),
		natsgo.ErrorHandler(func(*natsgo.Conn, *natsgo.Subscription, error) {}), // the default one prints
	}
	nc, err := natsgo.Connect(e.url, append(defaults, e.options...)...)
	if err != nil {
		return nil, e.explain(err)
	}
	js, err := jetstream.New(nc)
	if err != nil {
		nc.Close()
		return nil, fmt.Errorf("nats: %w", err)
	}
	return &connection{js: js, nc: nc, owned: true}, nil
}

// explain describes a failure to connect. It is an outage unless the configuration must change.
func (e endpoint) explain(err error) error {
	switch {
	case isAuthentication(err):
		return fmt.Errorf("nats: %w by %s: correct the credentials in URL or Options: %w", errDenied, e, err)
	case isUnreachable(err), errors.Is(err, natsgo.ErrNoServers):
		return brokers.Outage(err, "nats: cannot connect to %s: %v", e, err)
	}
	return fmt.Errorf("nats: cannot connect to %s: check URL, and the credentials and TLS settings in Options: %w", e, err)
}
