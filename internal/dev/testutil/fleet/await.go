package fleet

import (
	"net/http"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	limit = 2 * time.Minute
	poll  = 100 * time.Millisecond
)

// Await waits until sql returns want.
func (f *Fleet) Await(want int, sql string, args ...any) {
	f.t.Helper()
	require.EventuallyWithT(f.t, func(c *assert.CollectT) {
		var got int
		require.NoError(c, f.QueryRow(f.t.Context(), f.SQL(sql), args...).Scan(&got))
		require.Equal(c, want, got)
	}, limit, poll, sql)
}

// AwaitState waits until every component of the processes reports state. The claim of a subscription has no counts.
func (f *Fleet) AwaitState(state string, processes ...*Process) {
	f.t.Helper()
	for _, p := range processes {
		f.Await(1, "select coalesce(bool_and(state = $2), false)::int from %s.workers where pid = $1 and report ? 'handled'", p.PID(), state)
	}
}

// AwaitBooked waits until subscriber has booked n messages, and requires each only once.
func (f *Fleet) AwaitBooked(subscriber string, n int) {
	f.t.Helper()
	f.Await(n, "select count(distinct id) from %s.ledger where subscriber = $1", subscriber)
	require.Equal(f.t, n, f.Booked(subscriber))
}

// Booked returns the number of entries that subscriber has in the ledger.
func (f *Fleet) Booked(subscriber string) int {
	return f.Int(f.t, "select count(*) from %s.ledger where subscriber = $1", subscriber)
}

// AwaitReady waits until the readiness probe at address succeeds.
func (f *Fleet) AwaitReady(address string) {
	f.t.Helper()
	client := http.Client{Timeout: limit, Transport: &http.Transport{DisableKeepAlives: true}}
	require.EventuallyWithT(f.t, func(c *assert.CollectT) {
		response, err := client.Get("http://" + address + "/readyz")
		require.NoError(c, err)
		defer response.Body.Close()
		require.Equal(c, http.StatusOK, response.StatusCode)
	}, limit, poll)
}
