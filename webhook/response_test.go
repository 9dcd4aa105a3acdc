package webhook

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
)

// Each error must match in full, so that it can hold the path in no encoding.
//
// Guarantee: R9.
func TestErrorQuotesNothingOfTheResponse(t *testing.T) {
	t.Parallel()
	const invalid = `: no valid HTTP response \(\*?\w+\.\w+\): the target is unavailable`
	for response, want := range map[string]string{
		"HTTP/1.1 404 Not Found\r\n\r\nCannot POST %s":    ` answered 404`,
		"HTTP/1.1 401 %s\r\n\r\n":                         ` answered 401`,
		"HTTP/1.1 302 Found\r\nLocation: %s/\r\n\r\n":     ` answered 302: redirects are not followed; change the receiver's URL`,
		"HTTP/1.1 302 Found\r\nLocation: %s/%%zz\r\n\r\n": invalid,
		"HTTP/1.1 500 Oops\r\nno route for %s\r\n\r\n":    invalid,
		"HTTP/1.1 500 Oops\r\nContent-Length: %s\r\n\r\n": invalid,
		"unknown command POST %s\r\n":                     invalid,
	} {
		p := publisherTo(t, PublisherConfig{}, func(w http.ResponseWriter, r *http.Request) {
			conn, _, err := http.NewResponseController(w).Hijack()
			if assert.NoError(t, err) {
				fmt.Fprintf(conn, response, r.URL.Path)
				assert.NoError(t, conn.Close())
			}
		})
		assert.Regexp(t, `^webhook: 127\.0\.0\.1:\d+`+want+`$`, publishOne(t, p, "1").Error(), response)
	}
}

func TestErrorNamesAFailedConnectionButNoURL(t *testing.T) {
	t.Parallel()
	untrusted := httptest.NewTLSServer(http.NotFoundHandler())
	defer untrusted.Close()
	quotesURL := transportFunc(func(r *http.Request) (*http.Response, error) {
		return nil, fmt.Errorf("POST %s: %w", r.URL, errors.ErrUnsupported)
	})
	for want, transport := range map[string]http.RoundTripper{
		"failed to verify certificate": allowingLoopback(), "not public": NewTransport(TransportConfig{}), "no valid HTTP response": quotesURL,
	} {
		p, err := NewPublisher(PublisherConfig{Receiver: Receiver{URL: untrusted.URL + "/hidden", Secrets: []string{secret}}, Transport: transport})
		require.NoError(t, err)
		err = publishOne(t, p, "1")
		require.ErrorIs(t, err, brokers.ErrTargetDown)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "hidden")
	}
}
