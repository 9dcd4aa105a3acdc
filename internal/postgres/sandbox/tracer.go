package sandbox

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/outboxrow"
	"github.com/ackafter/ackafter/internal/postgres/sandbox/tables"
)

// stepsSuffix follows a run's schema in the name of the schema for its steps.
const stepsSuffix = "_steps"

// Tracer belongs on the pool of the code under test, where steps.New finds it. It is safe for concurrent use.
type Tracer struct {
	Run *Run

	strayEvents atomic.Bool
	stepWarning atomic.Pointer[string] // the first
	mu          sync.Mutex
	pools       []*pgxpool.Pool
}

// IsolateSteps returns a new pool, and a schema that holds the steps of this run only.
func (tr *Tracer) IsolateSteps() (*pgxpool.Pool, string, error) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), tr.Run.db.setupTimeout())
	defer cancel()
	pool, err := pgxpool.NewWithConfig(ctx, tr.Run.Pool.Config())
	if err != nil {
		return nil, "", err
	}
	tr.pools = append(tr.pools, pool)
	schema := tr.Run.Schema + stepsSuffix
	// Copying three tables is much faster than applying all migrations for each run.
	_, err = pool.Exec(ctx, fmt.Sprintf(`select pg_advisory_xact_lock(hashtext('%[1]s'));
create schema if not exists %[1]s;
create table if not exists %[1]s.features as table %[2]s.features;
create table if not exists %[1]s.step_uses (like %[2]s.step_uses including all);
create table if not exists %[1]s.steps (like %[2]s.steps including all)`, schema, tr.Run.db.Schema))
	return pool, schema, err
}

// Close closes the pools of all step stores, which would otherwise add up over the runs of a test.
func (tr *Tracer) Close() {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, pool := range tr.pools {
		pool.Close()
	}
}

// TraceQueryStart implements pgx.QueryTracer.
func (tr *Tracer) TraceQueryStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	for _, arg := range data.Args {
		if _, ok := arg.(*outboxrow.Insert); ok { // a handler's transaction never passes this on to pgx
			tr.strayEvents.Store(true)
		}
	}
	return ctx
}

// TraceQueryEnd implements pgx.QueryTracer.
func (*Tracer) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// CheckEvents returns a failure report if events were written outside the handler's transaction, or else "".
func (tr *Tracer) CheckEvents(ignored tables.Ignored) string {
	if !tr.strayEvents.Load() || ignored[eventsTable] {
		return ""
	}
	return "the handler writes events outside its transaction, so a retry repeats them. Pass the handler's tx to outbox.Write."
}
