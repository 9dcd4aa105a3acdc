package webhook

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestRequestsAreCounted(t *testing.T) {
	t.Parallel()
	s := newFixture(t, pgtest.New(t), Config{})
	var senders sync.WaitGroup
	for n := range 60 { // so many that some share a transaction
		senders.Go(func() { s.deliver(fmt.Sprint(n%20), "{}") })
	}
	senders.Wait()
	s.expect(http.StatusUnauthorized, nil, "{}")
	s.deliver("last", "{}")
	s.expect(http.StatusUnauthorized, nil, "{}")
	s.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil))

	r := s.Requests()
	require.Equal(t, t.Name(), r.Endpoint)
	require.Equal(t, []int64{61, 40, 3, 1}, []int64{r.Accepted, r.Duplicates, r.Refused, r.Rejections})
	require.LessOrEqual(t, r.RejectedSeconds, r.AcceptedSeconds)
}
