package status

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/layout"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/migrations"
)

// Read returns the status of schema. It skips optional tables that are missing or that the role may
// not read. The error wraps migrations.ErrOutdated if the schema has no inbox.
func Read(ctx context.Context, pool *pgxpool.Pool, schema string) (*Status, error) {
	return read(ctx, pool, schema, (*reader).workers, (*reader).pauses, (*reader).knownSubscribers, (*reader).unreported,
		(*reader).setAside, (*reader).postponed, (*reader).events, (*reader).webhooks, (*reader).steps, (*reader).retention,
		(*reader).orphans, (*reader).pendingRequests, (*reader).rewinds, (*reader).vacuum)
}

// ReadWorkers is like [Read], but reads only what heartbeats and pauses show.
func ReadWorkers(ctx context.Context, pool *pgxpool.Pool, schema string) (*Status, error) {
	return read(ctx, pool, schema, (*reader).workers, (*reader).pauses, (*reader).unreported)
}

// reader collects a Status in one transaction.
type reader struct {
	tx          pgx.Tx
	schema      string
	catalog     pgtx.Catalog
	layout      layout.Layout
	status      Status
	subscribers map[string]*Subscriber
}

func read(ctx context.Context, pool *pgxpool.Pool, schema string, parts ...func(*reader, context.Context) error) (*Status, error) {
	var r *reader
	err := readOnly(ctx, pool, func(tx pgx.Tx) error {
		r = &reader{tx: tx, schema: schema, subscribers: map[string]*Subscriber{}}
		if err := r.begin(ctx); err != nil {
			return err
		}
		for _, part := range parts {
			if err := part(r, ctx); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the status: %w", pgtx.WithRemedy(err, schema, pgtx.ViewerGrants))
	}
	return r.finish(), nil
}

// readOnly runs f in a transaction that does not queue behind a migration's lock. Compiling the
// queries would take longer than running them, and only an index skips the empty pages of a bloated table.
func readOnly(ctx context.Context, pool *pgxpool.Pool, f func(pgx.Tx) error) error {
	const begin = "begin isolation level read committed read only; set local lock_timeout = '1s'; set local jit = off; set local enable_seqscan = off"
	return pgtx.WithConn(ctx, pool, func(conn *pgxpool.Conn) error {
		return pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{BeginQuery: begin}, f)
	})
}

func (r *reader) begin(ctx context.Context) (err error) {
	r.catalog, err = pgtx.ReadCatalog(ctx, r.tx, r.schema, "workers", "worker_activity", "pauses", "processed_messages", "failed_messages",
		"outbox", "outbox_scheduled", "webhook_deliveries", "steps", "step_uses", "api_idempotency", "retention", "checkpoints")
	if err != nil {
		return err
	}
	if !r.catalog.HasTable("failed_messages") {
		return fmt.Errorf("schema %q: %w: run `ackafter migrate`, or choose another schema", r.schema, migrations.ErrOutdated)
	}
	r.layout, err = layout.Read(ctx, r.tx, r.schema)
	if err != nil {
		return err
	}
	return r.each(ctx, "select now()", nil, []any{&r.status.At}, func() {})
}

// canRead reports whether table is installed and readable, and records it if it is only installed.
func (r *reader) canRead(table string) bool {
	if !r.catalog.HasTable(table) {
		return false
	}
	readable := r.catalog.Can("select", table) && !r.catalog.Filtered(table)
	if !readable && !slices.Contains(r.status.Unreadable, table) {
		r.status.Unreadable = append(r.status.Unreadable, table)
	}
	return readable
}

// each runs sql, in which {schema} stands for the schema, and calls f after scanning each row into dest.
func (r *reader) each(ctx context.Context, sql string, args, dest []any, f func()) error {
	sql = strings.ReplaceAll(sql, "{schema}", pgx.Identifier{r.schema}.Sanitize())
	rows, _ := r.tx.Query(ctx, sql, append([]any{pgx.QueryExecModeDescribeExec}, args...)...) // binary results, no named statement
	_, err := pgx.ForEachRow(rows, dest, func() error {
		f()
		return nil
	})
	return err
}

func (r *reader) subscriber(name string) *Subscriber {
	if r.subscribers[name] == nil {
		r.subscribers[name] = &Subscriber{Name: name, Workers: []Worker{}}
	}
	return r.subscribers[name]
}

func (r *reader) finish() *Status {
	s := &r.status
	s.Subscribers = []*Subscriber{} // not null in JSON
	s.Destinations = []*Subscriber{}
	s.Webhooks = append([]Webhooks{}, s.Webhooks...)
	s.Retention.Cleaners = append([]Worker{}, s.Retention.Cleaners...)
	for _, name := range slices.Sorted(maps.Keys(r.subscribers)) {
		sub := r.subscribers[name]
		sub.addUp(s.At)
		if sub.IsDestination() {
			s.Destinations = append(s.Destinations, sub)
		} else {
			s.Subscribers = append(s.Subscribers, sub)
		}
	}
	if len(s.Unreadable) > 0 {
		s.add(Finding{Level: Note, Code: Incomplete, Subject: "status", Text: "this role cannot read all rows of " + strings.Join(s.Unreadable, ", "),
			Advice: "`ackafter grants ROLE --uses viewer` prints the privileges."})
	}
	s.judge()
	return s
}

// orZero returns the time of a nullable column.
func orZero(t *time.Time) time.Time {
	if t == nil {
		return time.Time{}
	}
	return *t
}
