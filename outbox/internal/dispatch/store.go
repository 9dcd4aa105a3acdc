package dispatch

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/app/startup"
	"github.com/ackafter/ackafter/internal/postgres/layout"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/postgres/sequence"
	"github.com/ackafter/ackafter/internal/restore/checkpointtable"
	"github.com/ackafter/ackafter/internal/tables/outboxrow"
	"github.com/ackafter/ackafter/internal/tables/timeline"
	"github.com/ackafter/ackafter/migrations"
)

// store gives access to the rows of one destination. It is safe for concurrent use.
type store struct {
	pool     *pgxpool.Pool
	sql      statements
	timeout  time.Duration
	timeline bool

	marksTimers bool // see brokerlink.FiredHeader

	schema, destination, subscriber string
	owner                           string // identifies the dispatcher's leases

	timers    *checkpointtable.Gate
	available atomic.Pointer[features] // as of the last poll
}

// features describes the tables as the dispatcher's role sees them.
type features struct {
	rowSecurity  bool // row-level security applies to a table with events
	topicIndexes bool // outbox_topic and failed_messages_topic exist and are valid
}

// canSkipTopics reports whether one topic can be read through an index. Under row-level security,
// PostgreSQL does not evaluate the expressions of these indexes before the policy.
func (f features) canSkipTopics() bool { return f.topicIndexes && !f.rowSecurity }

func newStore(c Config) *store {
	return &store{
		pool:        c.Pool,
		sql:         newStatements(c),
		timeout:     c.DatabaseTimeout,
		timeline:    c.Timeline,
		marksTimers: c.isLocal() && !c.MergeTimers,
		schema:      c.Schema,
		destination: c.Destination,
		subscriber:  c.subscriber(),
		owner:       rand.Text(),
		timers:      checkpointtable.NewGate(c.Schema),
	}
}

func (s *store) features() features { return *cmp.Or(s.available.Load(), &features{}) }

// knowsFeatures reports whether the last poll has succeeded.
func (s *store) knowsFeatures() bool { return s.available.Load() != nil }

// check verifies the tables and privileges. Without it, a batch that cannot be settled would be
// published repeatedly. It adapts s to the table layout, so it must precede any other use of s.
func (s *store) check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	key := fmt.Sprintf("outbox %p %q %t", s.pool, s.schema, s.timeline)
	l, err := startup.Share(ctx, key, func() (layout.Layout, error) { return s.checkTables(ctx) })
	if l.Distributed {
		s.sql.setAside = s.sql.setAsideUnrecorded
		s.sql.removeFailed = s.sql.removeUnrecorded
	}
	return err
}

// checkTables is the part of check that is the same for every destination.
func (s *store) checkTables(ctx context.Context) (l layout.Layout, err error) {
	err = pgtx.WithConn(ctx, s.pool, func(conn *pgxpool.Conn) (err error) {
		if err := migrations.CheckFeature(ctx, conn, s.schema, migrations.Outbox); err != nil {
			return pgrole.WithRemedy(err, s.schema, pgrole.DispatcherGrants)
		}
		l, err = layout.Read(ctx, conn, s.schema)
		if err != nil {
			return err
		}
		if s.timeline {
			if err := timeline.Check(ctx, conn, s.schema); err != nil {
				return err
			}
		}
		return pgrole.CheckPrivileges(ctx, conn, s.schema, pgrole.DispatcherGrants)
	})
	return l, err
}

// begin returns a batch that begins a transaction.
func (s *store) begin() *pgx.Batch {
	var b pgx.Batch
	b.Queue(pgtx.BeginWrite)
	b.Queue(s.sql.settings)
	return &b
}

// transact runs the statements that add queues, as one transaction in one round trip.
func (s *store) transact(ctx context.Context, add func(*pgx.Batch)) error {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	b := s.begin()
	add(b)
	b.Queue("commit")
	err := pgtx.WithConn(ctx, s.pool, func(conn *pgxpool.Conn) error { return conn.SendBatch(ctx, b).Close() })
	return pgrole.WithRemedy(err, s.schema, pgrole.DispatcherGrants)
}

// enqueueDue moves one batch of due events from outbox_scheduled to the outbox. It moves none while
// a replay may still cancel them.
func (s *store) enqueueDue(ctx context.Context, log *slog.Logger) (events int, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	err = pgtx.WithConn(ctx, s.pool, func(conn *pgxpool.Conn) error {
		if err := conn.SendBatch(ctx, s.begin()).Close(); err != nil {
			return err
		}
		open, err := s.timers.EventsMayRun(ctx, conn, log)
		if err != nil {
			return err
		}
		var b pgx.Batch
		if open {
			held, err := s.timers.HeldKeys(ctx, conn)
			if err != nil {
				return err
			}
			b.Queue(s.sql.lockScheduled, int32(outboxrow.Lane(s.destination, "")))
			b.Queue(s.sql.enqueueDue, s.destination, s.timers.RestoredAt(), s.marksTimers, held).Exec(func(tag pgconn.CommandTag) error {
				events = int(tag.RowsAffected())
				return nil
			})
		}
		b.Queue("commit")
		return conn.SendBatch(ctx, &b).Close()
	})
	if pgerr.Is(err, pgerr.LockNotAvailable) {
		return 0, nil // the next call skips the row, or finds it unlocked
	}
	if err != nil {
		return 0, fmt.Errorf("move due events from outbox_scheduled: %w", pgrole.WithRemedy(err, s.schema, pgrole.DueEventGrants))
	}
	return events, nil
}

// renewLeases extends the leases of the given calls, and deletes all expired ones.
func (s *store) renewLeases(ctx context.Context, calls []int64) error {
	return s.transact(ctx, func(b *pgx.Batch) {
		b.Queue(s.sql.renewLeases, s.destination, s.owner, calls)
		b.Queue(s.sql.expireLeases, s.destination)
	})
}

// undelivered is brokerlink.ProgressWatch.Undelivered.
func (s *store) undelivered(ctx context.Context, id string) (found bool, err error) {
	err = s.transact(ctx, func(b *pgx.Batch) {
		b.Queue(s.sql.undelivered, s.subscriber, s.destination, id).QueryRow(func(r pgx.Row) error { return r.Scan(&found) })
	})
	return found, err
}

// outboxMonitor returns a monitor for the order of the destination's new events.
func (s *store) outboxMonitor() *sequence.Monitor {
	return &sequence.Monitor{Column: sequence.Outbox(s.schema), Where: keyedEvents, Args: []any{s.destination, shards}}
}

// failedMonitor returns a monitor for the order of the destination's events that are being retried.
func (s *store) failedMonitor() *sequence.Monitor {
	return &sequence.Monitor{Column: sequence.FailedMessages(s.schema), Where: blockingRows, Args: []any{s.subscriber}}
}

// checkSequences returns an error if publishing could reorder the events of a key.
func (s *store) checkSequences(ctx context.Context, monitors ...*sequence.Monitor) error {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	for _, m := range monitors {
		if err := m.Check(ctx, s.pool); err != nil {
			return err
		}
	}
	return nil
}
