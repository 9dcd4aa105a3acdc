//go:build unix

package promises

import (
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"

	"github.com/ackafter/ackafter/internal/testutil/poll"
	"github.com/ackafter/ackafter/internal/testutil/porttest"
)

// useHTTP gives the workers an address to listen on, one at a time, and returns its URL.
func (f *fixture) useHTTP() string {
	f.settings.Address = porttest.Address(f.t)
	return "http://" + f.settings.Address
}

// response is the outcome of an HTTP request.
type response struct {
	status int
	body   string
	err    error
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
	return response{status: res.StatusCode, body: string(text), err: err}
}

// call is a request that the provider has received.
type call struct{ path, key string }

// useProvider starts a payment provider that never responds to the first call of each path. It returns the provider's calls.
func (f *fixture) useProvider() <-chan call {
	calls := make(chan call, 100)
	var paths sync.Map
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, repeated := paths.LoadOrStore(r.URL.Path, true)
		calls <- call{path: r.URL.Path, key: r.FormValue("key")}
		if !repeated {
			<-r.Context().Done()
		}
	}))
	f.t.Cleanup(server.Close)
	f.settings.ProviderURL = server.URL
	return calls
}

// callProvider returns the function of a step that calls url.
func callProvider(url string) func(ctx context.Context, key string) (string, error) {
	return func(ctx context.Context, key string) (string, error) {
		res := post(ctx, url+"?key="+key, nil, "")
		return res.body, res.err
	}
}
