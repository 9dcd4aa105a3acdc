package main

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// serve runs the web UI until the test ends, and returns a request that retries all messages.
func (s *shell) serve(flags string) *http.Request {
	from, to := io.Pipe()
	code := make(chan int, 1)
	go func() {
		defer to.Close()
		code <- run(s.t.Context(), process{nil, to, s.t.Output(), s.getenv}, strings.Fields("ui --json --listen 127.0.0.1:0 "+flags))
	}()
	s.t.Cleanup(func() { require.Zero(s.t, <-code) })
	var page struct{ URL string }
	require.NoError(s.t, json.NewDecoder(from).Decode(&page))
	r, err := http.NewRequest(http.MethodPost, page.URL+"retry-all", nil)
	require.NoError(s.t, err)
	return r
}

func TestUIAccessControl(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.Fill("billing", 1, "no")
	status := func(r *http.Request) int {
		response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		return response.StatusCode
	}
	require.False(t, isLoopback(":8484"))
	require.Equal(t, 403, status(s.serve("--read-only")))
	r := s.serve("")
	printed := r.URL.Path
	require.NotEqual(t, printed, s.serve("").URL.Path, "each start has its own secret")
	for _, r.URL.Path = range []string{"/retry-all", "/" + strings.Repeat("A", 26) + "/retry-all", printed[:10] + "/retry-all"} {
		require.Equal(t, 403, status(r))
	}
	require.Zero(t, s.Due())
	r.URL.Path = printed
	require.Equal(t, 303, status(r))
	require.Equal(t, 1, s.Due())
	s.MustExec(t, "update %s.failed_messages set next_attempt_at = null")

	s.env[passwordVariable] = "right"
	r = s.serve("")
	r.SetBasicAuth("night-shift", "wrong")
	require.Equal(t, 401, status(r))
	require.Zero(t, s.Due())
	r.SetBasicAuth("night-shift", "right")
	require.Equal(t, 303, status(r))
	s.requireOutput(0, "history", "night-shift")
}
