package checkpointtable

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/ackafter/ackafter/internal/checkpoint"
	"github.com/ackafter/ackafter/internal/postgres/optional"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/replay"
)

const (
	// verdictLifetime is shorter than any failover.
	verdictLifetime = time.Second
	// reportInterval is how often a wait is logged.
	reportInterval = time.Minute
)

// Gate keeps scheduled events and delayed retries from running ahead of a replay. Its callers ask it
// only when something is due, so it costs an idle process nothing. It is safe for concurrent use.
type Gate struct {
	schema   string
	readable *optional.Switch
	created  time.Time

	mu       sync.Mutex
	rows     []checkpoint.Row
	open     bool
	expires  time.Time
	reported time.Time
}

// NewGate returns the Gate of a schema. It does not connect.
func NewGate(schema string) *Gate {
	return &Gate{schema: schema, readable: optional.NewSwitch(schema, "holding timers after a restore", ReadGrants), created: time.Now()}
}

// Open reports whether timers may run. It queries db at most once a second. It is true if the role
// cannot read the checkpoints, about which the workers that write them warn.
func (g *Gate) Open(ctx context.Context, db pgtx.Querier, log *slog.Logger) (bool, error) {
	if open, known := g.cached(); known {
		return open, nil
	}
	readable, err := g.readable.On(ctx, db, nil)
	if err != nil || !readable {
		return err == nil, err
	}
	began := time.Now()
	rows, uptime, err := Read(ctx, db, g.schema)
	g.readable.Observe(err)
	if err != nil {
		return false, fmt.Errorf("read the checkpoints: %w", err)
	}
	holds := checkpoint.Holds(rows, min(uptime, time.Since(g.created)))
	report := g.store(rows, len(holds) == 0, began)
	if report {
		log.WarnContext(ctx, "scheduled events and delayed retries wait until Kafka has been compared with the database, "+
			"and lost messages have been read again; see `ackafter status`", "waiting_for", holds[0].Subscriber)
	}
	return len(holds) == 0, nil
}

// Ends returns which messages of subscriber may have run before a restore, as of the last call of Open.
func (g *Gate) Ends(subscriber string) replay.Ends {
	g.mu.Lock()
	defer g.mu.Unlock()
	return checkpoint.EndsOf(g.rows, subscriber)
}

func (g *Gate) cached() (open, known bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.open, time.Now().Before(g.expires)
}

// store records a verdict, and reports whether the caller must log it.
func (g *Gate) store(rows []checkpoint.Row, open bool, read time.Time) (report bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.rows = rows
	g.open = open
	g.expires = read.Add(verdictLifetime)
	if open || time.Since(g.reported) < reportInterval {
		return false
	}
	g.reported = time.Now()
	return true
}
