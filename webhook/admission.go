package webhook

import (
	"errors"
	"sync"
)

const (
	// maxAdmitted requests may wait for the verifier or the database.
	maxAdmitted = 4096
	// maxExemptBytes of their bodies do not count against Config.MaxBufferedBytes. Without this limit, a long outage
	// could add maxAdmitted * smallBody, or 256 MiB.
	maxExemptBytes = 64 << 20
)

var errOverloaded = errors.New("too many requests are waiting for the database or the verifier")

// admission bounds the number and the memory of waiting requests. The zero value is ready for concurrent use.
type admission struct {
	mu          sync.Mutex
	requests    int
	exemptBytes int64
}

// enter admits a request whose body has been read. If it succeeds, the caller must call leave.
func (a *admission) enter(body *bodyBuffer) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.requests == maxAdmitted {
		return errOverloaded
	}
	if a.exemptBytes+body.exempt() > maxExemptBytes {
		if err := body.charge(body.exempt()); err != nil {
			return err
		}
	}
	a.requests++
	a.exemptBytes += body.exempt()
	return nil
}

func (a *admission) leave(body *bodyBuffer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.requests--
	a.exemptBytes -= body.exempt()
}
