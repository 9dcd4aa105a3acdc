//go:build unix

package promises

import (
	"context"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"

	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/porttest"
)

// useHTTP gives the workers an address to listen on, one at a time, and returns its URL.
func (f *fixture) useHTTP() string {
	f.settings.Address = porttest.Address(f.t)
	return "http://" + f.settings.Address
}

// response is the outcome of an HTTP request.
type response struct {
	status   int
	location string
	body     string
	err      error
}

// post sends a request once.
func post(ctx context.Context, url string, header http.Header, body string) response {
	ctx, cancel := context.WithTimeout(ctx, poll.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return response{err: err}
	}
	maps.Copy(req.Header, header)
	req.Close = true // net/http can resend a request on a connection that it has reused
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return response{err: err}
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return response{status: res.StatusCode, location: res.Header.Get("Location"), body: string(text), err: err}
}

// inBackground sends a request that a fault will delay.
func (f *fixture) inBackground(send func() response) <-chan response {
	result := make(chan response, 1)
	var sender sync.WaitGroup
	sender.Go(func() { result <- send() })
	f.t.Cleanup(sender.Wait)
	return result
}

// untilAvailable repeats a request after 409 and 503, as a client should.
func (f *fixture) untilAvailable(send func() response) (res response) {
	f.t.Helper()
	poll.Until(f.t, "a final response", func() bool {
		res = send()
		return res.status != http.StatusConflict && res.status != http.StatusServiceUnavailable
	})
	return res
}
