//go:build unix

package promises

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/steps"
)

// reply is how the provider treats a call.
type reply int

const (
	succeeds reply = iota
	neverResponds
	dropsConnection
	findsNothing
	isBusy
)

// provider is a mock payment provider that records its calls.
type provider struct {
	t *testing.T

	mu      sync.Mutex
	replies map[string]reply    // by path
	keys    map[string][]string // by path
}

func (f *fixture) useProvider() *provider {
	p := &provider{t: f.t, replies: map[string]reply{}, keys: map[string][]string{}}
	server := httptest.NewServer(p)
	f.t.Cleanup(server.Close)
	f.settings.ProviderURL = server.URL
	return p
}

func (p *provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch p.record(r.URL.Path, r.FormValue("key")) {
	case succeeds:
		fmt.Fprint(w, "receipt")
	case neverResponds:
		<-r.Context().Done()
	case dropsConnection:
		panic(http.ErrAbortHandler)
	case findsNothing:
		w.WriteHeader(http.StatusNotFound)
	case isBusy:
		w.WriteHeader(http.StatusTooManyRequests)
	}
}

func (p *provider) record(path, key string) reply {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys[path] = append(p.keys[path], key)
	return p.replies[path]
}

// set decides the reply to the later calls of path.
func (p *provider) set(path string, r reply) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.replies[path] = r
}

// calls returns the key of each call of path.
func (p *provider) calls(path string) []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.keys[path])
}

func (p *provider) awaitCalls(path string, n int) {
	p.t.Helper()
	poll.Until(p.t, fmt.Sprintf("call %d of %s", n, path), func() bool { return len(p.calls(path)) >= n })
}

// expectCalls requires that path was called n times, all with one key.
func (p *provider) expectCalls(path string, n int) {
	p.t.Helper()
	keys := p.calls(path)
	require.Len(p.t, keys, n, "the calls of %s", path)
	for _, key := range keys {
		require.NotEmpty(p.t, key)
		require.Equal(p.t, keys[0], key, "a repeated call has the same key")
	}
}

// call returns the function of a step that calls path at the provider.
func (s settings) call(path string) func(ctx context.Context, key string) (string, error) {
	return func(ctx context.Context, key string) (string, error) {
		res := post(ctx, s.ProviderURL+path+"?key="+key, nil, "")
		if res.status == http.StatusTooManyRequests {
			return "", steps.NotSent(errors.New("the provider is busy"))
		}
		return res.body, res.err
	}
}

// lookUp is the Lookup of a step.
func (s settings) lookUp(ctx context.Context, key string) (receipt string, found bool, err error) {
	res := post(ctx, s.ProviderURL+"/lookup?key="+key, nil, "")
	return res.body, res.status == http.StatusOK, res.err
}
