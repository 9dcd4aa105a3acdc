package consumertest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/sandbox"
	"github.com/ackafter/ackafter/internal/postgres/sandbox/tables"
	"github.com/ackafter/ackafter/internal/syncutil"
)

// run is one processing of the messages, in its own schema.
type run struct {
	fixture *fixture
	t       *testing.T
	ctx     context.Context // expires after Case.Timeout
	db      *sandbox.Run    // its schema is also the subscriber name
}

// outcome is the database state after a run.
type outcome struct {
	own      tables.Schema     // the user's tables
	tables   tables.Schema     // to compare: events, steps and, without Case.State, own
	lines    []string          // of Case.State
	setAside map[string]string // error text by message ID
}

// outcome reads the run's current state.
func (r *run) outcome() *outcome {
	r.t.Helper()
	o := &outcome{setAside: map[string]string{}}
	var err error
	if r.fixture.State != nil {
		o.lines, err = r.fixture.State(r.ctx, r.db.Pool)
		if err != nil {
			r.t.Fatalf("consumertest: Case.State: %v", err)
		}
		slices.Sort(o.lines)
	}
	o.own, err = r.db.Tables(r.ctx)
	if err == nil {
		o.tables, err = r.db.Effects(r.ctx)
	}
	if err != nil {
		r.t.Fatalf("consumertest: %v", err)
	}
	if r.fixture.State == nil {
		o.tables = slices.Concat(o.own, o.tables)
	}
	rows, _ := r.fixture.db.Admin.Query(r.ctx, "select message_id, error from "+r.fixture.db.Schema+".failed_messages where subscriber_id = $1", r.db.Schema)
	var id, text string
	if _, err := pgx.ForEachRow(rows, []any{&id, &text}, func() error {
		o.setAside[id] = text
		return nil
	}); err != nil {
		r.t.Fatalf("consumertest: read failed_messages: %v", err)
	}
	return o
}

// newlySetAside describes the messages that were set aside in o but not in the baseline.
func (o *outcome) newlySetAside(clean map[string]string) (text string) {
	for id, why := range o.setAside {
		if _, expected := clean[id]; !expected {
			text += fmt.Sprintf("%s was set aside: %s\n", id, why)
		}
	}
	return text
}

func (r *run) writesOutsideTx(ctx context.Context) ([]sandbox.Write, error) {
	return r.db.WritesOutsideTx(ctx, r.fixture.ignored)
}

// lockAll returns a transaction that blocks writes to all tables of the run.
func (r *run) lockAll(ctx context.Context) (pgx.Tx, error) {
	var names []string
	for _, t := range r.fixture.baseline.own {
		if !r.fixture.ignored[t.Name] { // a write to an ignored table may bypass tx and its lock timeout
			names = append(names, pgx.Identifier{r.db.Schema, t.Name}.Sanitize())
		}
	}
	tx, err := r.fixture.db.Admin.Begin(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := tx.Exec(ctx, "lock table "+strings.Join(names, ", ")+" in exclusive mode"); err != nil {
		_ = tx.Rollback(ctx)
		return nil, err
	}
	return tx, nil
}

// waitForCommit waits until the message's deduplication record is visible to other connections.
// It returns false on an error or timeout.
func (r *run) waitForCommit(id string) bool {
	sql := "select exists (select from " + r.fixture.db.Schema + ".processed_messages where subscriber_id = $1 and message_id = $2)"
	for visible := false; ; time.Sleep(pollInterval) {
		if err := r.fixture.db.Admin.QueryRow(r.ctx, sql, r.db.Schema, id).Scan(&visible); visible || err != nil {
			return visible
		}
	}
}

// settleOrWait waits until the worker has finished or is blocked on a lock, and reports the latter.
func (r *run) settleOrWait(w *worker) (waiting bool) {
	for settled := w.settled(); !waiting && !syncutil.Closed(settled); time.Sleep(pollInterval) {
		if err := r.fixture.db.Admin.QueryRow(r.ctx, blockedSQL, r.db.Schema).Scan(&waiting); err != nil {
			return false
		}
	}
	return waiting
}
