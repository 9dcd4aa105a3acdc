package e2e

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// endsBySQL returns a handler that writes its effect, ends the transaction with sql, and returns nil.
func (fx *fixture) endsBySQL(sql string) consumer.HandlerFunc[pgx.Tx] {
	effect := fx.effect()
	return func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if err := effect(ctx, tx, m); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, sql, pgx.QueryExecModeSimpleProtocol)
		return err
	}
}

// failOnce runs a worker until its one message has failed, and stops it.
func (fx *fixture) failOnce(h consumer.HandlerFunc[pgx.Tx]) {
	fx.t.Helper()
	p := fx.workerConfig()
	p.Handler = h
	p.Retry = consumer.Backoff{Min: time.Hour, Max: time.Hour}
	k := fx.start(p)
	poll.Until(fx.t, "the attempt has failed", func() bool {
		streams := k.Health().Streams
		return len(streams) == 1 && streams[0].Retrying == 1
	})
	k.stop()
	require.Equal(fx.t, 1, fx.log.count(lineFailed))
	fx.q.requireReady(1)
}

func TestHandlerThatEndsItsTransactionIsNotAcknowledged(t *testing.T) {
	t.Parallel()
	for name, sql := range map[string]string{
		"rollback":           "rollback",
		"commit":             "commit", // which is not sent
		"rollback and begin": "select 1; rollback; begin",
		"begun with effects": "select 1; rollback; begin; select pg_current_xact_id()",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fx := newFixture(t)
			fx.q.send("a")
			fx.failOnce(fx.endsBySQL(sql))
			fx.requireNoTrace()
			require.Equal(t, 1, fx.log.count("the handler ended its transaction by SQL"))

			k := fx.start(fx.workerConfig())
			fx.requireSettled("a")
			k.stop()
			fx.q.requireReady(0)
		})
	}
}

// A COMMIT hidden behind another statement commits the effect together with its claim.
func TestHandlerThatCommitsBySQLIsReportedAndTakesEffectOnce(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.q.send("a")
	fx.failOnce(fx.endsBySQL("select 1; commit"))
	fx.requireEffects("a")
	require.Equal(t, 1, fx.log.count("the handler ended its transaction by SQL"))

	k := fx.start(fx.workerConfig())
	poll.Until(t, "a duplicate", func() bool { return fx.log.count(lineDuplicate) == 1 })
	k.stop()
	fx.requireEffects("a")
	fx.q.requireReady(0)
}

// Guarantee: I3.
func TestSwallowedSQLErrorIsNotAcknowledged(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.q.send("a")
	effect := fx.effect()
	swallow := func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		err := effect(ctx, tx, m)
		_, _ = tx.Exec(ctx, "select 1/0")
		return err
	}
	fx.failOnce(swallow)
	fx.requireNoTrace()
	require.Equal(t, 1, fx.log.count("division by zero"), "the log names what was swallowed")

	p := fx.workerConfig()
	p.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if m.Attempt < 3 {
			return swallow(ctx, tx, m)
		}
		fx.requireNoTrace()
		return effect(ctx, tx, m)
	})
	k := fx.start(p)
	fx.requireSettled("a")
	k.stop()
	fx.q.requireReady(0)
}

// However an attempt fails, none of its state reaches the next one.
//
// Guarantee: I3.
func TestFailedAttemptsLeaveNothing(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.q.send("a")
	effect := fx.effect()
	failures := []func(context.Context, pgx.Tx) error{
		func(context.Context, pgx.Tx) error { return errors.New("no") },
		func(context.Context, pgx.Tx) error { panic("no") },
		func(ctx context.Context, _ pgx.Tx) error { <-ctx.Done(); return nil },
		func(ctx context.Context, tx pgx.Tx) error { _, err := tx.Exec(ctx, "select pg_sleep(30)"); return err },
		func(ctx context.Context, tx pgx.Tx) error { _, err := tx.Exec(ctx, "select 1/0"); return err },
		func(ctx context.Context, tx pgx.Tx) error { _, err := tx.Query(ctx, "select 1"); return err }, // not closed
	}
	var traces atomic.Int32
	p := fx.workerConfig()
	p.HandlerTimeout, p.Attempts = 200*time.Millisecond, 100 // on a busy machine one that should succeed times out, too
	p.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if fx.db.Processed(t) > 0 || fx.effects() > 0 {
			traces.Add(1)
		}
		if err := effect(ctx, tx, m); err != nil || m.Attempt > len(failures) {
			return err
		}
		return failures[m.Attempt-1](ctx, tx)
	})
	k := fx.start(p)
	fx.requireSettled("a")
	k.stop()
	require.Zero(t, traces.Load(), "attempts that found a trace of an earlier one")
	require.GreaterOrEqual(t, fx.log.count(lineFailed), len(failures))
	fx.requireOneEffect("a", fx.log.count(lineFailed)+1)
	fx.q.requireReady(0)
}
