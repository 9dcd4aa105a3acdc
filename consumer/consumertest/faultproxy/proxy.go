// Package faultproxy is a loopback TCP proxy that injects network faults into tests.
//
// It can reset connections ([Proxy.Cut], [Proxy.Refuse]), stall them without closing them ([Proxy.Stall]),
// add latency ([Proxy.Delay]) and discard one direction ([Proxy.Drop]). A [Trap] injects a fault when
// given bytes pass. The proxy does not parse the traffic, so it works with PostgreSQL, RabbitMQ and Kafka
// alike.
package faultproxy

import (
	"context"
	"errors"
	"net"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// Proxy forwards connections to one target until the test ends. Create one with [Start] or
// [InFrontOf]. It is safe for concurrent use.
type Proxy struct {
	target   string
	listener net.Listener
	stop     context.CancelFunc // cancels pending dials
	ctx      context.Context
	running  sync.WaitGroup

	mu       sync.Mutex
	conns    map[*connection]struct{}
	refusing bool
	dropping [2]bool // by Direction
	delay    time.Duration
	closed   bool
	flowing  chan struct{} // closed unless the proxy is stalled
	traps    []*Trap
}

// Start starts a proxy for target, which is host:port or the path of a Unix socket. The proxy and its
// connections are closed when the test ends.
func Start(t testing.TB, target string) *Proxy {
	t.Helper()
	var listening net.ListenConfig
	listener, err := listening.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{target: target, listener: listener, conns: map[*connection]struct{}{}, flowing: make(chan struct{})}
	close(p.flowing)
	p.ctx, p.stop = context.WithCancel(context.Background())
	p.running.Go(p.accept)
	t.Cleanup(p.close)
	return p
}

// InFrontOf starts a proxy for the server at rawURL. It also returns rawURL with the proxy as its host.
func InFrontOf(t testing.TB, rawURL string) (p *Proxy, through string) {
	t.Helper()
	u, err := url.Parse(rawURL)
	if err != nil {
		t.Fatal("the URL of the server cannot be parsed") // it may hold a password
	}
	p = Start(t, u.Host)
	u.Host = p.Addr()
	return p, u.String()
}

// Addr returns the host and port that the proxy listens on.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Cut resets both sides of every connection and returns the number of connections.
func (p *Proxy) Cut() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.conns {
		l.cut()
	}
	return len(p.conns)
}

// Refuse resets new connections until [Proxy.Accept]. Existing connections are unaffected.
func (p *Proxy) Refuse() { p.setRefusing(true) }

// Accept undoes [Proxy.Refuse].
func (p *Proxy) Accept() { p.setRefusing(false) }

func (p *Proxy) setRefusing(refusing bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refusing = refusing
}

// Stall stops forwarding in both directions. New connections are accepted and stalled too. No data is
// lost, and no close is propagated, until [Proxy.Resume] forwards them.
func (p *Proxy) Stall() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stall()
}

// stall is Stall for a caller that holds p.mu.
func (p *Proxy) stall() {
	if syncutil.Closed(p.flowing) { // otherwise it is stalled already
		p.flowing = make(chan struct{})
	}
}

// Drop discards all further data in direction d and keeps forwarding the other. Drop(Reply) makes a
// server execute requests whose responses never arrive. Connections stay open until [Proxy.Resume].
func (p *Proxy) Drop(d Direction) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropping[d] = true
}

// Resume undoes [Proxy.Stall] and [Proxy.Drop]. It resets the connections that lost data.
func (p *Proxy) Resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropping = [2]bool{}
	for l := range p.conns {
		if l.lossy {
			l.cut()
		}
	}
	if !syncutil.Closed(p.flowing) {
		close(p.flowing)
	}
}

// Delay holds each chunk read from a connection for d before forwarding it. Later chunks queue behind
// it. Zero removes the delay.
func (p *Proxy) Delay(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.delay = d
}

// waitToForward blocks while the proxy is stalled, and then for the configured delay.
func (p *Proxy) waitToForward(l *connection) error {
	p.mu.Lock()
	flowing := p.flowing
	delay := p.delay
	p.mu.Unlock()
	select {
	case <-flowing:
	case <-l.done:
		return net.ErrClosed
	}
	if delay > 0 && syncutil.ClosedWithin(l.done, delay) {
		return net.ErrClosed
	}
	return nil
}

// drops reports whether data in direction d is discarded, and if so marks l as lossy.
func (p *Proxy) drops(l *connection, d Direction) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dropping[d] {
		l.lossy = true
	}
	return p.dropping[d]
}

func (p *Proxy) accept() {
	for {
		client, err := p.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // the client aborted the connection
		}
		p.running.Go(func() { p.connect(client) })
	}
}

// dialTimeout is generous for a local target.
const dialTimeout = 10 * time.Second

// connect dials the target and forwards until either side closes. If the dial fails, it resets client.
func (p *Proxy) connect(client net.Conn) {
	dialer := net.Dialer{Timeout: dialTimeout}
	p.mu.Lock()
	refusing := p.refusing
	p.mu.Unlock()
	if refusing {
		reset(client)
		return
	}
	network := "tcp"
	if strings.HasPrefix(p.target, "/") {
		network = "unix"
	}
	server, err := dialer.DialContext(p.ctx, network, p.target)
	if err != nil {
		reset(client)
		return
	}
	l := &connection{proxy: p, client: client, server: server, done: make(chan struct{})}
	if !p.add(l) {
		l.cut()
		return
	}
	defer p.remove(l)
	var both sync.WaitGroup
	both.Go(func() { l.forward(server, client, Request) })
	both.Go(func() { l.forward(client, server, Reply) })
	both.Wait()
}

// add registers l, unless Refuse was called during its dial: a Cut that followed has missed it.
func (p *Proxy) add(l *connection) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.refusing {
		return false
	}
	p.conns[l] = struct{}{}
	return true
}

func (p *Proxy) remove(l *connection) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, l)
}

// close ends everything and waits for it.
func (p *Proxy) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	_ = p.listener.Close()
	p.stop()
	p.Cut()
	p.running.Wait()
}
