package checkpointtable

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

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
	// drainWait bounds how long events wait for stored messages, because a key may stay blocked.
	drainWait = 3 * time.Minute
)

// Gate keeps scheduled events and delayed retries from running ahead of a replay. Its callers ask it
// only when something is due, so it costs an idle process nothing. It is safe for concurrent use.
type Gate struct {
	schema   string
	readable *optional.Switch
	created  time.Time

	mu         sync.Mutex
	ends       map[string]replay.Ends // by subscriber
	open       bool
	expires    time.Time
	reported   time.Time
	replayed   []string  // the subscribers that the gate has waited for after a restore
	replayedAt time.Time // when it last did
}

// NewGate returns the Gate of a schema. It does not connect.
func NewGate(schema string) *Gate {
	return &Gate{schema: schema, readable: optional.NewSwitch(schema, "holding timers after a restore", ReadGrants), created: time.Now()}
}

// RetriesMayRun reports whether every partition has been compared and has caught up. It queries db at
// most once a second. It is true if the role cannot read the checkpoints.
func (g *Gate) RetriesMayRun(ctx context.Context, db pgtx.Querier, log *slog.Logger) (bool, error) {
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
	report := g.store(rows, holds, began)
	if report {
		log.WarnContext(ctx, "scheduled events and delayed retries wait until Kafka has been compared with the database, "+
			"and lost messages have been read again; see `ackafter status`", "waiting_for", holds[0].Subscriber)
	}
	return len(holds) == 0, nil
}

// EventsMayRun is like RetriesMayRun, but also lets the retries go first. A replayed message that was
// postponed, or stored behind another, has not had its effect yet, although its partition has passed it.
func (g *Gate) EventsMayRun(ctx context.Context, db pgtx.Querier, log *slog.Logger) (bool, error) {
	if open, err := g.RetriesMayRun(ctx, db, log); !open {
		return false, err
	}
	subscribers := g.recentlyReplayed()
	if subscribers == nil {
		return true, nil
	}
	rows, _ := db.Query(ctx, `select not exists (select from `+pgx.Identifier{g.schema, "failed_messages"}.Sanitize()+`
where subscriber_id = any ($1::text[]) and (reason = 'behind' or next_attempt_at <= pg_catalog.now() + $2::interval))`,
		pgx.QueryExecModeExec, subscribers, drainWait)
	drained, err := pgx.CollectExactlyOneRow(rows, pgx.RowTo[bool])
	if err != nil {
		return false, fmt.Errorf("look for the retries of a replay: %w", err)
	}
	if drained {
		g.forgetReplay()
	}
	return drained, nil
}

// Ends returns which messages of subscriber may have run before a restore, as of the latest verdict.
func (g *Gate) Ends(subscriber string) replay.Ends {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.ends[subscriber]
}

func (g *Gate) cached() (open, known bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.open, time.Now().Before(g.expires)
}

// store records a verdict, and reports whether the caller must log it.
func (g *Gate) store(rows []checkpoint.Row, holds []checkpoint.Hold, read time.Time) (report bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ends = checkpoint.Ends(rows)
	g.open = len(holds) == 0
	g.expires = read.Add(verdictLifetime)
	for _, hold := range holds {
		if !hold.Restored {
			continue
		}
		g.replayedAt = read
		if !slices.Contains(g.replayed, hold.Subscriber) {
			g.replayed = append(g.replayed, hold.Subscriber)
		}
	}
	if g.open || time.Since(g.reported) < reportInterval {
		return false
	}
	g.reported = time.Now()
	return true
}

func (g *Gate) recentlyReplayed() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.replayedAt) > drainWait {
		g.replayed = nil
	}
	return slices.Clone(g.replayed)
}

func (g *Gate) forgetReplay() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.replayed = nil
}
