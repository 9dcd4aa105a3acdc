package doctor

import (
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

func TestTLSErrorsNameTheFlag(t *testing.T) {
	t.Parallel()
	c, err := servers.NewCertificate(t.TempDir())
	require.NoError(t, err)
	pair := []tls.Certificate{c.Pair}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") }))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	// With TLS 1.3, a connection reset may arrive before the alert.
	server.TLS = &tls.Config{Certificates: pair, ClientCAs: c.Roots, ClientAuth: tls.RequireAndVerifyClientCert, MaxVersion: tls.VersionTLS12}
	server.StartTLS()
	defer server.Close()

	for suffix, config := range map[string]*tls.Config{"-ca": {}, "-cert": {RootCAs: c.Roots}, ":": {RootCAs: c.Roots, ServerName: "other"}} {
		require.ErrorContains(t, RabbitMQ{URL: server.URL, TLS: config}.get(t.Context(), new(queue)), "--rabbitmq"+suffix)
		_, _, err := Kafka{Brokers: []string{server.Listener.Addr().String()}, TLS: config}.describe(t.Context(), "orders")
		require.ErrorContains(t, err, "--kafka"+suffix)
	}
	require.NoError(t, RabbitMQ{URL: server.URL, TLS: &tls.Config{RootCAs: c.Roots, Certificates: pair}}.get(t.Context(), new(queue)))
}
