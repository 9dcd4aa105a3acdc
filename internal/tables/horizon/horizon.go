// Package horizon relates workers to the retention of their deduplication records. At startup, a worker records
// how long it needs them (its horizon) and when it first ran. A cleaner fails to start if its period is too short.
package horizon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// ErrConflict is wrapped by [CheckKeep] if the settings conflict.
var ErrConflict = pgerr.NewConfigError("a message whose row is deleted could take effect twice")

// CheckSubscriber is the subscriber name used by `ackafter check`. Its horizon is not recorded.
const CheckSubscriber = "ackafter check"

// Locked runs f in a durable transaction that excludes concurrent changes to either setting. It calls f
// again if the connection turns out to be read-only.
func Locked(ctx context.Context, pool *pgxpool.Pool, schema string, f func(pgx.Tx) error) error {
	_, err := pgtx.InConfirmedTx(ctx, pool, pgtx.Begin, func(tx pgx.Tx) error {
		// The timeout keeps a frozen process from blocking the startup of others. pgx parses a time from text only in the ISO style.
		if _, err := tx.Exec(ctx, `select set_config('idle_in_transaction_session_timeout', '10s', true),
	set_config('datestyle', 'iso', true),
	pg_advisory_xact_lock(hashtextextended('ackafter horizon ' || $1::text, 0)), `+pgtx.DurableSQL, pgx.QueryExecModeExec, schema); err != nil {
			return err
		}
		return f(tx)
	})
	return err
}

// Nanoseconds returns SQL that converts an interval to a time.Duration. Unlike pgtext.NanosecondsSQL it
// saturates, since a retention period can be centuries.
func Nanoseconds(interval string) string {
	return "least(extract(epoch from " + interval + ") * 1000000, 9e15)::int8 * 1000"
}

// CheckKeep returns an error unless keep exceeds the recorded horizon of every subscriber that has no
// period of its own.
func CheckKeep(ctx context.Context, tx pgx.Tx, schema string, keep time.Duration) error {
	table := pgtext.Table(schema, "horizons")
	var subscriber string
	var horizon int64
	err := tx.QueryRow(ctx, `select subscriber_id, `+Nanoseconds("horizon")+` from `+table+`
where horizon >= $1::interval and $2::text || subscriber_id not in (select kind from `+pgtext.Table(schema, "retention")+`)
order by horizon desc limit 1`, keep, SubscriberPrefix).Scan(&subscriber, &horizon)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("retention.Config.Keep is %v, and the subscriber %q has a consumer.Config.MinKeep of %v, so %w: "+
		"keep rows longer, or first start its workers with a shorter MinKeep (in an app, a shorter ackafter.Config.Keep); "+
		"if it no longer runs, see docs/app.md#retention about its row in %s",
		keep, subscriber, time.Duration(horizon), ErrConflict, table)
}

// CheckWorker records p.MinKeep, and returns how to interpret the cutoff for the subscriber. Clock skew
// is a warning. The schema must have the feature of retention.
func CheckWorker(ctx context.Context, pool *pgxpool.Pool, schema string, p consumer.Plan) (Subscriber, error) {
	var firstRun time.Time
	var keep time.Duration
	err := Locked(ctx, pool, schema, func(tx pgx.Tx) (err error) {
		keep, err = readPeriod(ctx, tx, schema, p)
		if err != nil || p.Subscriber == CheckSubscriber {
			return err
		}
		firstRun, err = record(ctx, tx, schema, p)
		return err
	})
	return Subscriber{firstRun: firstRun, margin: min(cmp.Or(p.MinKeep, keep)/10, time.Hour)}, err
}

// readPeriod returns the retention period of the subscriber's records, or zero if they are not deleted.
func readPeriod(ctx context.Context, tx pgx.Tx, schema string, p consumer.Plan) (time.Duration, error) {
	periods, err := ReadPeriods(ctx, tx, schema)
	keep := periods.Of(p.Subscriber)
	if err != nil || keep == 0 || keep >= Forever {
		return 0, err
	}
	skew, err := ClockSkew(ctx, tx.Conn())
	if skew != 0 {
		p.Warn(SkewError(skew).Error())
	}
	return keep, err
}
