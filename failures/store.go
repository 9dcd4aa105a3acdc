package failures

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/schemaname"
	"github.com/ackafter/ackafter/internal/syncrep"
	"github.com/ackafter/ackafter/migrations"
)

// Config configures a Store. The zero value is ready to use.
type Config struct {
	// Schema holds the tables; see package migrations. Empty means
	// migrations.DefaultSchema.
	Schema string

	// LockTimeout limits each wait for a lock that somebody else holds, such
	// as a worker whose handler is running. Then the call returns ErrBusy.
	// Zero means 1 s; it is rounded up to milliseconds.
	LockTimeout time.Duration
}

// Store reads and changes what is set aside in one schema, for all subscribers.
// It is safe for concurrent use, also with other processes and with workers.
// Make it with New.
//
// Each change may return ErrUnconfirmed. With a synchronous standby, give the pool inbox.OnNotice:
// without it a cancelled wait for the standby passes for a success.
type Store struct {
	pool              *pgxpool.Pool
	cfg               Config
	failed, discarded string // the tables
	begin             string // what each transaction begins with
	actor             string // see As
	revision          string // see IfRevision
}

// New returns a store on pool, which stays yours to close. Its error holds every mistake in
// cfg, each naming its field. It does not connect: use migrations.Check to find out whether
// the tables exist.
func New(pool *pgxpool.Pool, cfg Config) (*Store, error) {
	var errs []error
	if pool == nil {
		errs = append(errs, errors.New("failures: the pool is nil"))
	}
	if err := schemaname.Check(cfg.Schema); err != nil {
		errs = append(errs, fmt.Errorf("failures.Config.Schema: %w", err))
	}
	if cfg.LockTimeout < 0 {
		errs = append(errs, fmt.Errorf("failures.Config.LockTimeout: must not be negative, is %v", cfg.LockTimeout))
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	cfg.Schema = cmp.Or(cfg.Schema, migrations.DefaultSchema)
	cfg.LockTimeout = min(cmp.Or(cfg.LockTimeout, time.Second), math.MaxInt32*time.Millisecond) // the server takes no more
	milliseconds := (cfg.LockTimeout + time.Millisecond - 1) / time.Millisecond
	return &Store{
		pool:      pool,
		cfg:       cfg,
		failed:    pgx.Identifier{cfg.Schema, "failed_messages"}.Sanitize(),
		discarded: pgx.Identifier{cfg.Schema, "discarded_messages"}.Sanitize(),
		// The last two are for pgx, which reads results as text here and knows only these formats.
		// Compiling a count over many rows takes longer than the count.
		begin: fmt.Sprintf("set local lock_timeout = %d; set local jit = off; set local search_path = pg_catalog, pg_temp; "+
			"set local bytea_output = hex; set local datestyle = iso", milliseconds),
	}, nil
}

// durable makes a commit wait for the disk, and the server tell of a cancelled wait for a standby.
// An operator acts on the answer, such as by booking a discarded payment by hand.
const durable = "; set local client_min_messages = warning; select " + syncrep.DurableSQL

// inTx runs do in a transaction of its own. It is READ COMMITTED, so that a statement which
// waited for a worker sees the changes of that worker.
func (s *Store) inTx(ctx context.Context, mode pgx.TxAccessMode, do func(pgx.Tx) error) error {
	conn, err := syncrep.Acquire(ctx, s.pool)
	if err != nil {
		return s.explain(ctx, err)
	}
	defer conn.Release()
	begin, written := s.begin, false
	if mode == pgx.ReadWrite {
		begin += durable
	}
	err = pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{IsoLevel: pgx.ReadCommitted, AccessMode: mode}, func(tx pgx.Tx) error {
		// Without arguments pgx uses the simple protocol, which takes many statements at once.
		if _, err := tx.Exec(ctx, begin); err != nil {
			return err
		}
		err := do(tx)
		written = err == nil && mode == pgx.ReadWrite
		return err
	})
	if !written {
		return s.explain(ctx, err)
	}
	if err = cmp.Or(err, syncrep.Check(ctx, conn)); err != nil {
		return errors.Join(ErrUnconfirmed, s.explain(ctx, err))
	}
	return nil
}

// read runs one query in a read-only transaction, so that it works on a standby, too.
func read[T any](ctx context.Context, s *Store, q *query, scan pgx.RowToFunc[T]) (all []T, err error) {
	err = s.inTx(ctx, pgx.ReadOnly, func(tx pgx.Tx) error {
		all, err = collect(ctx, tx, q, scan)
		return err
	})
	return all, err
}

func collect[T any](ctx context.Context, tx pgx.Tx, q *query, scan pgx.RowToFunc[T]) ([]T, error) {
	rows, err := tx.Query(ctx, q.sql, q.params()...)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, scan)
}

// change runs a statement on the message of a, and records a. It returns ErrNotFound when the
// statement changes nothing.
func (s *Store) change(ctx context.Context, a Action, q *query) error {
	if !storable(a.Subscriber) || !storable(a.ID) {
		return notFound(a.Subscriber, a.ID)
	}
	return s.inTx(ctx, pgx.ReadWrite, func(tx pgx.Tx) error {
		if s.revision != "" {
			if err := s.lock(ctx, tx, a.Subscriber, a.ID); err != nil {
				return err
			}
		}
		tag, err := tx.Exec(ctx, q.sql, q.params()...)
		if err != nil {
			return err
		}
		if tag.RowsAffected() == 0 {
			return notFound(a.Subscriber, a.ID)
		}
		return s.record(ctx, tx, a)
	})
}
