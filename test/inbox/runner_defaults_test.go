package inbox_test

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

// newPlainFixture returns a runner that has only the required settings, and no log.
func newPlainFixture(t *testing.T) *runnerFixture {
	b := runnerOn(newFixture(t, inbox.Config{}))
	b.cfg = consumer.Config[pgx.Tx]{
		Subscriber: subscriber,
		Source:     b.broker,
		Inbox:      b.Inbox,
		Handler:    b.cfg.Handler,
		Logger:     slog.New(slog.DiscardHandler),
	}
	return b
}

func (b *runnerFixture) effectsOf(id string) int {
	return b.Int(b.t, "select count(*) from %s.effects where id = $1", id)
}

func TestPlainRunnerKeepsARefundBehindItsFailedPayment(t *testing.T) {
	b := newPlainFixture(t)
	var repaired atomic.Bool
	b.handle = func(_ context.Context, _ pgx.Tx, m *consumer.Message) error {
		if m.ID == "payment" && !repaired.Load() {
			return errors.New("the account is missing")
		}
		return nil
	}
	b.MustExec(t, "alter table %s.effects add place int generated always as identity")
	b.start()
	b.publish(
		&consumer.Message{ID: "payment", Key: []byte("order 1")},
		&consumer.Message{ID: "refund", Key: []byte("order 1")},
		&consumer.Message{ID: "fee", Headers: consumer.Headers{{Key: "ackafter-key", Value: []byte("order 1")}}},
		&consumer.Message{ID: "other", Key: []byte("order 2")},
	)
	b.requireChanges(1)

	repaired.Store(true)
	b.MustExec(t, "update %s.failed_messages set next_attempt_at = now() where message_id = 'payment'")
	require.Eventually(t, func() bool { return b.Int(t, "select count(*) from %s.failed_messages") == 0 }, waitTimeout, tick)
	var effects []string
	require.NoError(t, b.Pool.QueryRow(b.ctx, b.SQL("select array_agg(id order by place) from %s.effects")).Scan(&effects))
	require.Equal(t, []string{"other", "payment", "refund", "fee"}, effects)
}

func TestPlainRunnerDoesNotRepeatAMessageWhoseRecordHasExpired(t *testing.T) {
	t.Parallel()
	for name, effects := range map[string]int{"default": 1, "AllowLate": 2} {
		t.Run(name, func(t *testing.T) {
			b := newPlainFixture(t)
			b.cfg.AllowLate = name == "AllowLate"
			b.MustExec(t, "insert into %s.retention (kind, keep) values ('processed', '30 days')")
			b.start()
			b.publish(sentAnHourAgo("payment")) // age alone makes no message late
			require.Equal(t, 1, b.effectsOf("payment"))

			b.MustExec(t, deleteRecords)
			b.publish(sentAnHourAgo("payment"))
			require.Equal(t, effects, b.effectsOf("payment"))
		})
	}
}

// storeRecordWithoutHorizon leaves what a runner leaves that has processed the message "old", and recorded no horizon.
func (b *runnerFixture) storeRecordWithoutHorizon(subscriber string) {
	_, err := b.Process(b.ctx, subscriber, []*consumer.Message{{ID: "old"}}, b.record)
	require.NoError(b.t, err)
}

func TestOrderedRunnerWithRecordsButNoHorizonIsRefused(t *testing.T) {
	b := newPlainFixture(t)
	b.storeRecordWithoutHorizon(subscriber)
	b.broker.Publish(&consumer.Message{ID: "new"})
	for range 2 { // the first refusal must not record a horizon
		runner, err := consumer.New(b.cfg)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(b.ctx, waitTimeout)
		err = runner.Run(ctx)
		cancel()
		require.ErrorContains(t, err, "set consumer.Config.Unordered")
		require.ErrorContains(t, err, "set MinKeep")
		require.NotErrorIs(t, err, consumer.ErrOutage)
	}
	require.Zero(t, b.effectsOf("new"))
}

func TestRunnerWithRecordsStartsIfItsOrderIsKnown(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(b *runnerFixture){
		"Unordered": func(b *runnerFixture) {
			b.storeRecordWithoutHorizon(subscriber)
			b.cfg.Unordered = true
		},
		"MinKeep": func(b *runnerFixture) {
			b.storeRecordWithoutHorizon(subscriber)
			b.cfg.MinKeep = 24 * time.Hour
		},
		"its own earlier run": func(b *runnerFixture) {
			stop := b.start()
			b.publish(&consumer.Message{ID: "old"})
			stop()
		},
		"a horizon without a first run": func(b *runnerFixture) {
			b.storeRecordWithoutHorizon(subscriber)
			b.MustExec(b.t, "insert into %s.horizons values ($1, '1 day')", subscriber)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newPlainFixture(t)
			prepare(b)
			b.start()
			b.publish(&consumer.Message{ID: "old"}, &consumer.Message{ID: "new"})
			require.Equal(t, 1, b.effectsOf("old"))
			require.Equal(t, 1, b.effectsOf("new"))
		})
	}
}

func TestNewSubscriberStartsBesideRecordsWithoutHorizon(t *testing.T) {
	b := newPlainFixture(t)
	b.storeRecordWithoutHorizon("shipping")
	b.start()
	b.publish(&consumer.Message{ID: "new"})
	require.Equal(t, 1, b.effectsOf("new"))
}
