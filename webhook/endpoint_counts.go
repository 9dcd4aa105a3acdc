package webhook

import (
	"net/http"
	"sync"
	"time"

	"github.com/ackafter/ackafter/internal/brokerlink"
)

// Requests returns the counts that heartbeats carry to `ackafter status`. A service does not need it.
func (e *Endpoint) Requests() brokerlink.Requests {
	r := e.counts.read()
	r.Endpoint = e.cfg.Name
	return r
}

// requestCounts counts requests in memory, so that an unauthenticated sender causes no write. It is safe for concurrent use.
type requestCounts struct {
	mu         sync.Mutex
	counts     brokerlink.Requests
	acceptedAt time.Time
	rejectedAt time.Time
}

func (c *requestCounts) accept(duplicate bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts.Accepted++
	if duplicate {
		c.counts.Duplicates++
	}
	c.counts.Rejections = 0
	c.acceptedAt = time.Now()
}

func (c *requestCounts) refuse(status int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts.Refused++
	// The other statuses are transient, or are the ordinary response to a crawler's or a health check's GET.
	if status == http.StatusUnauthorized || status == http.StatusRequestEntityTooLarge || status == http.StatusInternalServerError {
		c.counts.Rejections++
		c.rejectedAt = time.Now()
	}
}

func (c *requestCounts) read() brokerlink.Requests {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.counts
	if r.Accepted > 0 {
		r.AcceptedSeconds = time.Since(c.acceptedAt).Seconds()
	}
	if r.Rejections > 0 {
		r.RejectedSeconds = time.Since(c.rejectedAt).Seconds()
	}
	return r
}
