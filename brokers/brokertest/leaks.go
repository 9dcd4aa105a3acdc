package brokertest

import (
	"sync"
	"time"

	"go.uber.org/goleak"
)

// pgxReader is a goroutine that pgx leaves on a pooled connection after a slow write. It is no leak.
const pgxReader = "github.com/jackc/pgx/v5/pgconn/internal/bgreader.(*BGReader).bgRead"

// exitTimeout is how long the goroutines of a closed client may take to exit on a busy machine.
const exitTimeout = 10 * time.Second

// leakCheck finds goroutines that were started after its creation.
type leakCheck struct {
	mu      sync.Mutex
	options []goleak.Option
}

func newLeakCheck() *leakCheck {
	return &leakCheck{options: []goleak.Option{goleak.IgnoreCurrent(), goleak.IgnoreAnyFunction(pgxReader)}}
}

func (c *leakCheck) ignore(functions []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range functions {
		c.options = append(c.options, goleak.IgnoreAnyFunction(f))
	}
}

// find must be called after all cases have ended.
func (c *leakCheck) find() error {
	deadline := time.Now().Add(exitTimeout)
	for {
		err := goleak.Find(c.options...) // it waits for half a second itself
		if err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
