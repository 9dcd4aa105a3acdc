package webhook

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func wrapped(t http.RoundTripper) http.RoundTripper { return transportFunc(t.RoundTrip) }

func allowingLoopback() *http.Transport {
	return NewTransport(TransportConfig{Allow: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
}

// countingServer returns a loopback server that accepts every request, and the number of its connections.
func countingServer(t *testing.T) (*httptest.Server, *atomic.Int32) {
	var connections atomic.Int32
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	server.Start()
	t.Cleanup(server.Close)
	return server, &connections
}

func lookupOf(server *httptest.Server) func(context.Context, *consumer.Message) (Receiver, error) {
	return func(context.Context, *consumer.Message) (Receiver, error) {
		return Receiver{URL: server.URL, Secrets: []string{secret}}, nil
	}
}

// The server is both the receiver and the proxy.
//
// Guarantee: R10.
func TestUnguardedTransportIsRefusedWithoutConnecting(t *testing.T) {
	t.Parallel()
	server, connections := countingServer(t)
	proxy, err := url.Parse(server.URL)
	require.NoError(t, err)
	dial := new(net.Dialer).DialContext
	replacedDial, ownTLS := allowingLoopback(), allowingLoopback()
	replacedDial.DialContext = dial
	ownTLS.DialTLSContext = new(tls.Dialer).DialContext
	for name, transport := range map[string]http.RoundTripper{
		"zero":           &http.Transport{},
		"wrapped":        wrapped(&http.Transport{}),
		"replaced dial":  replacedDial,
		"own TLS":        ownTLS,
		"proxy":          &http.Transport{Proxy: http.ProxyURL(proxy), DialContext: dial},
		"wrapped proxy":  wrapped(&http.Transport{Proxy: http.ProxyURL(proxy)}),
		"without a dial": transportFunc(func(*http.Request) (*http.Response, error) { return nil, errors.New("down") }),
		"panic":          transportFunc(func(*http.Request) (*http.Response, error) { panic("no event") }),
		"tunnel": &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return dial(ctx, network, proxy.Host)
		}},
	} {
		_, err := NewPublisher(PublisherConfig{Lookup: lookupOf(server), Transport: transport})
		assert.ErrorContains(t, err, "set TrustTransport", name)
	}

	// The server accepts connections in order, so it has seen any earlier one.
	p, err := NewPublisher(PublisherConfig{Lookup: lookupOf(server), Transport: &http.Transport{Proxy: http.ProxyURL(proxy)}, TrustTransport: true})
	require.NoError(t, err)
	defer p.Close()
	require.NoError(t, publishOne(t, p, "1"))
	require.EqualValues(t, 1, connections.Load())
}

// A pool whose dial is stopped never gets that connection back, and cannot be closed.
func TestWrapperThatRecordsItsRequestsCanConnect(t *testing.T) {
	t.Parallel()
	server, _ := countingServer(t)
	results := make(chan error, 2)
	record := func(ctx context.Context) {
		err := errors.New("the dial has not returned")
		defer func() { results <- err }()
		var conn net.Conn
		conn, err = new(net.Dialer).DialContext(context.WithoutCancel(ctx), "tcp", server.Listener.Addr().String())
		if err == nil {
			err = conn.Close()
		}
	}
	recording := transportFunc(func(r *http.Request) (*http.Response, error) {
		record(r.Context())
		defer record(r.Context())
		return allowingLoopback().RoundTrip(r)
	})
	p, err := NewPublisher(PublisherConfig{Lookup: lookupOf(server), Transport: recording})
	require.NoError(t, err)
	defer p.Close()
	require.NoError(t, <-results, "before the request")
	require.NoError(t, <-results, "after the request")
}

// Guarantee: R10.
func TestGuardedTransportIsAcceptedAndDelivers(t *testing.T) {
	t.Parallel()
	server, connections := countingServer(t)
	proxy, err := url.Parse(server.URL)
	require.NoError(t, err)
	proxied := allowingLoopback()
	proxied.Proxy = http.ProxyURL(proxy)
	for name, transport := range map[string]http.RoundTripper{
		"plain": allowingLoopback(), "wrapped clone": wrapped(allowingLoopback().Clone()), "wrapped proxy": wrapped(proxied),
	} {
		connections.Store(0)
		p, err := NewPublisher(PublisherConfig{Lookup: lookupOf(server), Transport: transport})
		require.NoError(t, err, name)
		require.NoError(t, publishOne(t, p, "1"), name)
		require.EqualValues(t, 1, connections.Load(), name)
	}

	fixed, err := NewPublisher(PublisherConfig{Receiver: Receiver{URL: server.URL, Secrets: []string{secret}}, Transport: &http.Transport{}})
	require.NoError(t, err, "no customer chooses that URL")
	require.NoError(t, publishOne(t, fixed, "1"))
}
