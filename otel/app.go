package otel

import (
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	global "go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/metric"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
)

// InstrumentApp sets app.Telemetry, so that every part of the app gets the spans and metrics of
// [Instrument], [NewObserver], [WatchHealth], [WatchLag], [WatchTables] and [WatchStatus]. Call it
// before [ackafter.Open]. It returns an error if app is nil or an instrument cannot be created.
func InstrumentApp(app *ackafter.Config, cfg Config) error {
	if app == nil {
		return errors.New("otel: InstrumentApp needs a pointer to an ackafter.Config")
	}
	observer, err := NewObserver(cfg)
	if err != nil {
		return err
	}
	app.Telemetry = ackafter.Telemetry{
		Observer: observer,
		Consumer: func(worker *consumer.Config[pgx.Tx]) (func(), error) {
			if err := Instrument(worker, cfg); err != nil {
				return nil, err
			}
			source := lagSource(worker.Source)
			if source == nil {
				return nil, nil
			}
			return unregisterer(WatchLag(cfg.MeterProvider, worker.Subscriber, source))
		},
		Health: func(name string, health func() consumer.Health) (func(), error) {
			return unregisterer(WatchHealth(cfg.MeterProvider, name, health))
		},
		Tables: func(pool *pgxpool.Pool, schema string) (func(), error) {
			return watchSchema(cfg.MeterProvider, pool, TablesConfig{Schema: schema})
		},
	}
	return nil
}

// watchSchema registers the gauges of both WatchTables and WatchStatus, or of neither.
func watchSchema(provider metric.MeterProvider, pool *pgxpool.Pool, cfg TablesConfig) (stop func(), err error) {
	stopTables, err := unregisterer(WatchTables(provider, pool, cfg))
	if err != nil {
		return nil, err
	}
	stopStatus, err := unregisterer(WatchStatus(provider, pool, cfg))
	if err != nil {
		stopTables()
		return nil, err
	}
	return func() {
		stopStatus()
		stopTables()
	}, nil
}

func unregisterer(registration metric.Registration, err error) (func(), error) {
	if err != nil {
		return nil, err
	}
	return func() {
		if err := registration.Unregister(); err != nil {
			global.Handle(err)
		}
	}, nil
}

// lagSource returns the source that reports its lag, which source may wrap, or nil if there is none.
func lagSource(source consumer.Source) consumer.Source {
	const maxWrappers = 100 // ends the search in a chain that has a cycle
	for range maxWrappers {
		switch s := source.(type) {
		case interface {
			ReportLag(func(topic string, partition int, lag int64))
		}:
			return source
		case interface{ Unwrap() consumer.Source }:
			source = s.Unwrap()
		default:
			return nil
		}
	}
	return nil
}
