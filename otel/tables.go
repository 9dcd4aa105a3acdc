package otel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	global "go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/migrations"
)

// TablesConfig configures [WatchTables]. The zero value is valid. Durations must not be negative.
type TablesConfig struct {
	// Schema contains the library's tables. Empty means migrations.DefaultSchema.
	Schema string
	// Interval is how long query results are cached. Zero means one minute.
	Interval time.Duration
	// Timeout limits the queries, which block metric collection. Zero means 5 s.
	Timeout time.Duration
}

// WatchTables reports the number of set-aside messages and the age of pending retries, events and
// webhooks, for all subscribers of the schema, until the registration is unregistered. A nil provider
// means the global one. It returns an error if pool is nil or cfg is invalid.
//
// The tables are queried during metric collection, in two round trips. The role needs SELECT on
// failed_messages; other tables are skipped if they are missing or unreadable. If a query fails,
// ackafter.tables.readable is 0 and the error goes to OpenTelemetry's error handler.
func WatchTables(provider metric.MeterProvider, pool *pgxpool.Pool, cfg TablesConfig) (metric.Registration, error) {
	if pool == nil {
		return nil, errors.New("otel: the pool is nil")
	}
	if cfg.Interval < 0 || cfg.Timeout < 0 {
		return nil, errors.New("otel.TablesConfig: Interval and Timeout must not be negative")
	}
	cfg.Schema = cmp.Or(cfg.Schema, migrations.DefaultSchema)
	cfg.Interval = cmp.Or(cfg.Interval, time.Minute)
	cfg.Timeout = cmp.Or(cfg.Timeout, 5*time.Second)
	m := meter(provider)
	readable, err := m.Float64ObservableGauge("ackafter.tables.readable", metric.WithDescription("1 if the last reading of the tables succeeded."))
	t := &tables{pool: pool, cfg: cfg, gauges: tableGauges(), readable: readable}
	t.collect = t.read
	all := []metric.Observable{readable}
	errs := []error{err}
	for _, g := range t.gauges {
		g.instrument, err = m.Float64ObservableGauge(g.name, metric.WithUnit(g.unit), metric.WithDescription(g.description))
		all = append(all, g.instrument)
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("otel: %w", err)
	}
	return m.RegisterCallback(t.observe, all...)
}

// tables serves the gauges of WatchTables or WatchStatus from cached query results.
type tables struct {
	pool     *pgxpool.Pool
	cfg      TablesConfig
	gauges   []*gauge
	readable metric.Float64Observable
	collect  func(context.Context) error // appends to samples

	mu      sync.Mutex
	samples []sample
	readAt  time.Time
}

type sample struct {
	instrument metric.Float64Observable
	value      float64
	attributes []attribute.KeyValue
}

// observe never returns an error, because the reader would drop all other metrics during an outage.
func (t *tables) observe(ctx context.Context, o metric.Observer) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.readAt) >= t.cfg.Interval {
		t.readAt = time.Now()
		t.samples = []sample{{instrument: t.readable, value: 1}}
		if err := t.collect(ctx); err != nil {
			global.Handle(fmt.Errorf("ackafter: read the tables of schema %q: %w", t.cfg.Schema, err))
			t.samples = []sample{{instrument: t.readable, value: 0}}
		}
	}
	for _, s := range t.samples {
		o.ObserveFloat64(s.instrument, s.value, metric.WithAttributes(keySchema.String(t.cfg.Schema)), metric.WithAttributes(s.attributes...))
	}
	return nil
}

// read queries the tables and appends to t.samples.
func (t *tables) read(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.Timeout)
	defer cancel()
	names := make([]string, len(t.gauges))
	for i, g := range t.gauges {
		names[i] = g.table
	}
	catalog, err := pgtx.ReadCatalog(ctx, t.pool, t.cfg.Schema, names...)
	if err != nil {
		return err
	}
	var batch pgx.Batch
	for _, g := range t.gauges {
		if catalog.Can("select", g.table) || g.table == failedMessages { // required, so let the server report the error
			table := pgx.Identifier{t.cfg.Schema, g.table}.Sanitize()
			batch.Queue(fmt.Sprintf(g.query, table, pgx.Identifier{t.cfg.Schema, failedMessages}.Sanitize())).Query(func(rows pgx.Rows) (err error) {
				t.samples, err = pgx.AppendRows(t.samples, rows, g.scan)
				return err
			})
		}
	}
	return t.pool.SendBatch(ctx, &batch).Close()
}
