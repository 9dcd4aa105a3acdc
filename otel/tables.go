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

	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/migrations"
)

// TablesConfig configures [WatchTables]. The zero value is valid. Durations must not be negative.
type TablesConfig struct {
	// Schema contains the library's tables. Empty means migrations.DefaultSchema.
	Schema string
	// Interval is how long query results are cached. Zero means one minute.
	Interval time.Duration
	// Timeout limits the queries, which block metric collection. Zero means 4 s. A collection can
	// wait for both WatchTables and WatchStatus, so keep the sum of their timeouts below that of a scrape.
	Timeout time.Duration
}

// The sum of the default timeouts is below Prometheus's default of 10 s. Otherwise a database that does not respond
// would fail some scrapes, and each gap would restart the wait of the alert AckafterTablesUnreadable.
const (
	tablesTimeout = 4 * time.Second
	statusTimeout = 5 * time.Second
)

// WatchTables reports the number of set-aside messages and the age of pending retries, events and
// webhooks, for all subscribers of the schema, until the registration is unregistered. A nil provider
// means the global one. It returns an error if pool is nil or cfg is invalid.
//
// The tables are queried during metric collection, in two round trips. The role needs SELECT on
// failed_messages; other tables are skipped if they are missing or unreadable. If a query fails,
// ackafter.tables.readable is 0 and the error goes to OpenTelemetry's error handler.
func WatchTables(provider metric.MeterProvider, pool *pgxpool.Pool, cfg TablesConfig) (metric.Registration, error) {
	w, err := newWatcher(provider, pool, cfg, TablesConfig{Interval: time.Minute, Timeout: tablesTimeout})
	if err != nil {
		return nil, err
	}
	gauges := tableGauges()
	for _, g := range gauges {
		g.instrument = w.gauge(g.name, g.unit, g.description)
	}
	readable := w.gauge("ackafter.tables.readable", "", "1 if the last reading of the tables succeeded.")
	return w.register(readable, func(ctx context.Context) ([]sample, error) { return readGauges(ctx, pool, w.cfg.Schema, gauges) })
}

// watcher serves the gauges of WatchTables or WatchStatus from cached query results.
type watcher struct {
	cfg         TablesConfig
	meter       metric.Meter
	instruments []metric.Observable
	err         error // of creating them

	mu      sync.Mutex
	samples []sample
	readAt  time.Time
}

func newWatcher(provider metric.MeterProvider, pool *pgxpool.Pool, cfg, defaults TablesConfig) (*watcher, error) {
	if pool == nil {
		return nil, errors.New("otel: the pool is nil")
	}
	if cfg.Interval < 0 || cfg.Timeout < 0 {
		return nil, errors.New("otel.TablesConfig: Interval and Timeout must not be negative")
	}
	cfg.Schema = cmp.Or(cfg.Schema, migrations.DefaultSchema)
	cfg.Interval = cmp.Or(cfg.Interval, defaults.Interval)
	cfg.Timeout = cmp.Or(cfg.Timeout, defaults.Timeout)
	return &watcher{cfg: cfg, meter: meter(provider)}, nil
}

func (w *watcher) gauge(name, unit, description string) metric.Float64Observable {
	g, err := w.meter.Float64ObservableGauge(name, metric.WithUnit(unit), metric.WithDescription(description))
	w.instruments = append(w.instruments, g)
	w.err = errors.Join(w.err, err)
	return g
}

type sample struct {
	instrument metric.Float64Observable
	value      float64
	attributes []attribute.KeyValue
}

// register reports the samples of read, and in readable whether it has succeeded. The callback never returns
// an error, because the reader would drop all other metrics during an outage.
func (w *watcher) register(readable metric.Float64Observable, read func(context.Context) ([]sample, error)) (metric.Registration, error) {
	if w.err != nil {
		return nil, fmt.Errorf("otel: %w", w.err)
	}
	return w.meter.RegisterCallback(func(ctx context.Context, o metric.Observer) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if time.Since(w.readAt) >= w.cfg.Interval {
			ctx, cancel := context.WithTimeout(ctx, w.cfg.Timeout)
			defer cancel()
			samples, err := read(ctx)
			w.readAt = time.Now() // after the queries, or a slow database would get them without a pause
			w.samples = append(samples, sample{instrument: readable, value: 1})
			if err != nil {
				global.Handle(fmt.Errorf("ackafter: read the tables of schema %q: %w", w.cfg.Schema, err))
				w.samples = []sample{{instrument: readable, value: 0}}
			}
		}
		for _, s := range w.samples {
			o.ObserveFloat64(s.instrument, s.value, metric.WithAttributes(keySchema.String(w.cfg.Schema)), metric.WithAttributes(s.attributes...))
		}
		return nil
	}, w.instruments...)
}

func readGauges(ctx context.Context, pool *pgxpool.Pool, schema string, gauges []*gauge) (samples []sample, err error) {
	names := make([]string, len(gauges))
	for i, g := range gauges {
		names[i] = g.table
	}
	catalog, err := pgrole.ReadCatalog(ctx, pool, schema, names...)
	if err != nil {
		return nil, err
	}
	var batch pgx.Batch
	for _, g := range gauges {
		if catalog.Can("select", g.table) || g.table == failedMessages { // required, so let the server report the error
			batch.Queue(pgtext.InSchema(schema, g.query)).Query(func(rows pgx.Rows) (err error) {
				samples, err = pgx.AppendRows(samples, rows, g.scan)
				return err
			})
		}
	}
	err = pool.SendBatch(ctx, &batch).Close()
	return samples, err
}
