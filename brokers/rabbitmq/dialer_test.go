package rabbitmq_test

import (
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter/brokers/rabbitmq"
)

func TestCheckUnreachable(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	free := listener.Addr().String()
	if err := listener.Close(); err != nil {
		t.Fatal(err)
	}
	login := url.UserPassword("user", secret)
	refused := url.URL{Scheme: "amqp", User: login, Host: free}
	wantOutage(t, check(t, rabbitmq.Config{URL: refused.String(), Queue: "q"}, "cannot reach "+free, "refused"), true)
	noDNS := amqp.Config{Dial: func(_, addr string) (net.Conn, error) {
		return nil, &net.DNSError{Err: "no such host", Name: addr, IsNotFound: true}
	}}
	unknown := url.URL{Scheme: "amqp", User: login, Host: "no-such-host.invalid"}
	wantOutage(t, check(t, rabbitmq.Config{URL: unknown.String(), Queue: "q", AMQP: noDNS}, "cannot reach no-such-host.invalid:5672", "lookup"), true)
}

// A peer that accepts but never responds times out after DialTimeout.
func TestCheckSilentPeer(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	for _, scheme := range []string{"amqp", "amqps"} {
		u := url.URL{Scheme: scheme, User: url.UserPassword("user", secret), Host: listener.Addr().String()}
		c := rabbitmq.Config{URL: u.String(), Queue: "q", DialTimeout: time.Second}
		c.AMQP.Dial = net.Dial // on a busy machine, the timeout could otherwise expire before the peer is reached
		wantOutage(t, check(t, c, "does not respond", "Config.DialTimeout"), true)
	}
}

// A peer that closes immediately may be a proxy whose broker is unavailable.
func TestCheckClosingPeer(t *testing.T) {
	t.Parallel()
	p, proxied := newProxy(t, brokerURL(t))
	p.interrupt()
	wantOutage(t, check(t, rabbitmq.Config{URL: proxied, Queue: "q"}, "closed during the handshake", "is TLS missing"), true)

	// The client may notice the disconnect and close the socket before its first write.
	closed := amqp.Config{Dial: func(network, addr string) (net.Conn, error) {
		conn, err := net.Dial(network, addr)
		return closedForWrites{conn}, err
	}}
	wantOutage(t, check(t, rabbitmq.Config{URL: brokerURL(t), Queue: "q", AMQP: closed}, "closed during the handshake"), true)
}

type closedForWrites struct{ net.Conn }

func (closedForWrites) Write([]byte) (int, error) { return 0, net.ErrClosed }

func TestCheckTLS(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	login := url.UserPassword("user", secret)
	plain := url.URL{Scheme: "amqp", User: login, Host: server.Listener.Addr().String()}
	// It closes without an answer, as a proxy without a broker does. RabbitMQ
	// itself answers, see TestPrivateBroker.
	wantOutage(t, check(t, rabbitmq.Config{URL: plain.String(), Queue: "q"}, "is TLS missing"), true)
	untrusted := url.URL{Scheme: "amqps", User: login, Host: server.Listener.Addr().String()}
	wantOutage(t, check(t, rabbitmq.Config{URL: untrusted.String(), Queue: "q"}, "not trusted", "TLSClientConfig"), false)
}

func TestCheckTLSToPlainPort(t *testing.T) {
	t.Parallel()
	u := at(t, brokerURL(t), func(u *url.URL) { u.Scheme = "amqps" })
	wantOutage(t, check(t, rabbitmq.Config{URL: u, Queue: "q"}, "does not use TLS", "amqp://"), false)
	c := rabbitmq.Config{URL: u, Queue: "q", AMQP: amqp.Config{TLSClientConfig: &tls.Config{}}}
	check(t, c, "does not use TLS")
	if c.AMQP.TLSClientConfig.ServerName != "" {
		t.Error("the caller's tls.Config was modified")
	}
}

// The error of one node must not hide why the others failed.
func TestCheckReportsEveryNode(t *testing.T) {
	t.Parallel()
	noTLS := at(t, brokerURL(t), func(u *url.URL) { u.Scheme = "amqps" })
	p, down := newProxy(t, brokerURL(t))
	p.interrupt()
	c := rabbitmq.Config{URL: strings.Join([]string{down, noTLS, brokerURL(t), brokerURL(t)}, ","), Queue: "ackafter-missing-queue"}
	err := check(t, c, "does not use TLS", "during the handshake", "does not exist")
	wantOutage(t, err, false)
	if strings.Count(err.Error(), "does not exist") != 1 {
		t.Errorf("the error repeats a cause: %v", err)
	}
}

// A missing or invalid certificate file is a configuration error, not an outage.
func TestCheckCertificateFiles(t *testing.T) {
	t.Parallel()
	for _, query := range []string{"cacertfile=/missing.pem", "certfile=/dev/null&keyfile=/dev/null"} {
		u := at(t, brokerURL(t), func(u *url.URL) { u.Scheme, u.RawQuery = "amqps", query })
		wantOutage(t, check(t, rabbitmq.Config{URL: u, Queue: "q"}, "certfile", "Config.URL"), false)
	}
}

func TestCheckCredentials(t *testing.T) {
	t.Parallel()
	u := at(t, brokerURL(t), func(u *url.URL) { u.User = url.UserPassword("nobody", secret) })
	wantOutage(t, check(t, rabbitmq.Config{URL: u, Queue: "q"}, `rejected the user "nobody"`, "password"), false)
	sasl := amqp.Config{SASL: []amqp.Authentication{&amqp.AMQPlainAuth{Username: "alice", Password: secret}}}
	check(t, rabbitmq.Config{URL: u, Queue: "q", AMQP: sasl}, `rejected the user "alice"`)
}

// A broker closes the socket both for a wrong password and when it shuts down during login.
func TestCheckBrokerGoesDownDuringLogin(t *testing.T) {
	t.Parallel()
	u := brokerURL(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer listener.Close()
	proxied := at(t, u, func(u *url.URL) {
		target := u.Host
		wg.Go(func() { passUntilLogin(t, listener, target) })
		u.Host = listener.Addr().String()
	})
	wantOutage(t, check(t, rabbitmq.Config{URL: proxied, Queue: "q"}, "cannot reach", "refused"), true)
}

// passUntilLogin forwards the protocol header and the broker's greeting, and then disconnects.
func passUntilLogin(t *testing.T, listener net.Listener, target string) {
	client, err := listener.Accept()
	if err != nil {
		return
	}
	defer client.Close()
	server, err := net.Dial("tcp", target)
	if err != nil {
		t.Error(err)
		return
	}
	defer server.Close()
	var buf [4096]byte
	for _, leg := range []struct{ from, to net.Conn }{{client, server}, {server, client}} {
		n, err := leg.from.Read(buf[:])
		if err == nil {
			_, err = leg.to.Write(buf[:n])
		}
		if err != nil {
			t.Error(err)
			return
		}
	}
	if _, err := client.Read(buf[:]); err != nil {
		t.Error(err)
	}
	_ = listener.Close()
}
