// Package repairtest checks that the retention of a message that has waited counts from its retry or its discard.
package repairtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/runtest"
	"github.com/ackafter/ackafter/retention"
)

// EffectsSQL creates the table that [Run] needs. The handlers of Run insert a null header.
const EffectsSQL = `create table %s.effects (id text, body text, header text)`

const (
	subscriber = "billing"
	messages   = 300
	keep       = 30 * 24 * time.Hour
)

// doubledSQL counts the messages that took effect twice.
const doubledSQL = `select count(*) from (select id from %s.effects group by id having count(*) > 1) doubled`

// Setup varies the scenario. The zero value has two replicas without batches.
type Setup struct {
	MaxBatch int
}

type scenario struct {
	Setup
	t       *testing.T
	db      *pgtest.DB
	store   *failures.Store
	cleaner *retention.Cleaner
	mayBook chan struct{} // closed once the retries are due
}

// Run lets messages wait for longer than their records are kept. Two replicas then retry them, while copies arrive, the
// cleaner runs and an operator discards some. Resends on the last day of the new period must have no effect.
func Run(t *testing.T, db *pgtest.DB, setup Setup) {
	s := newScenario(t, db, setup)
	runtest.Drain(t, s.config(reject), s.messages()...)
	s.passDays(31)

	discarded := s.repair()
	require.Equal(t, messages-len(discarded), db.Int(t, "select count(distinct id) from %s.effects"))
	require.Zero(t, db.Int(t, doubledSQL), "copies have run")

	s.passDays(29)
	s.clean()
	runtest.Drain(t, s.config(s.book), s.messages()...)
	require.Zero(t, db.Int(t, "select count(*) from %s.effects where id = any ($1)", discarded), "discarded messages have run")
	require.Zero(t, db.Int(t, doubledSQL), "resends have run")

	s.passDays(2)
	s.clean()
	require.Zero(t, db.Processed(t), "renewed records must still expire")
}

func newScenario(t *testing.T, db *pgtest.DB, setup Setup) *scenario {
	store, err := failures.New(db.Pool, failures.Config{Schema: db.Schema})
	require.NoError(t, err)
	cleaner, err := retention.New(retention.Config{Pool: db.Pool, Schema: db.Schema, Keep: keep, DutyCycle: 1, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	return &scenario{Setup: setup, t: t, db: db, store: store, cleaner: cleaner, mayBook: make(chan struct{})}
}

func (s *scenario) messages() (ms []*consumer.Message) {
	for i := range messages {
		ms = append(ms, &consumer.Message{ID: fmt.Sprint(i), Headers: consumer.Headers{{Key: "h", Value: []byte("set")}}})
	}
	return ms
}

// config returns a replica with an inbox and a pool of its own.
func (s *scenario) config(handle consumer.HandlerFunc[pgx.Tx]) consumer.Config[pgx.Tx] {
	pool, err := pgxpool.NewWithConfig(context.Background(), s.db.Config())
	require.NoError(s.t, err)
	s.t.Cleanup(pool.Close)
	in, err := inbox.NewWithConfig(pool, inbox.Config{Schema: s.db.Schema})
	require.NoError(s.t, err)
	return consumer.Config[pgx.Tx]{Inbox: in, Handler: handle, Workers: 2, MaxBatch: s.MaxBatch, RetryPoll: 20 * time.Millisecond}
}

func reject(context.Context, pgx.Tx, *consumer.Message) error {
	return consumer.Permanent(errors.New("no such account"))
}

func (s *scenario) book(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	select {
	case <-s.mayBook:
	case <-ctx.Done():
	}
	return inbox.ExecOne(ctx, tx, s.db.SQL("insert into %s.effects (id) values ($1::text)"), m.ID)
}

// repair retries or discards every message, and returns the IDs that it has discarded.
func (s *scenario) repair() (discarded []string) {
	first, stopFirst := runtest.Start(s.t, s.config(s.book))
	defer stopFirst()
	second, stopSecond := runtest.Start(s.t, s.config(s.book))
	defer stopSecond()
	ctx, cancel := context.WithCancel(s.t.Context())
	var racing sync.WaitGroup
	defer racing.Wait()
	defer cancel()
	racing.Go(func() {
		for ctx.Err() == nil {
			s.clean()
		}
	})
	for _, broker := range []*memory.Broker{first, second} {
		racing.Go(func() {
			for ctx.Err() == nil {
				broker.Publish(s.messages()...)
				_ = broker.Drained(ctx) // it fails only at the end
			}
		})
	}

	discarded = s.discard(0)
	_, err := s.store.RetryAll(ctx, failures.Filter{}, failures.RetryOptions{})
	require.NoError(s.t, err)
	close(s.mayBook)
	discarded = append(discarded, s.discard(5)...)
	poll.Equal(s.t, "all retries", 0, func() int { return s.db.Int(s.t, "select count(*) from %s.failed_messages") })
	return discarded
}

// discard discards every tenth message from first on, unless a retry is faster.
func (s *scenario) discard(first int) (discarded []string) {
	for i := first; i < messages; i += 10 {
		id := fmt.Sprint(i)
		err := s.store.Discard(s.t.Context(), subscriber, id, "booked by hand")
		if errors.Is(err, failures.ErrNotFound) || errors.Is(err, failures.ErrBusy) {
			continue
		}
		require.NoError(s.t, err)
		discarded = append(discarded, id)
	}
	return discarded
}

func (s *scenario) clean() {
	_, err := s.cleaner.Clean(s.t.Context())
	assert.NoError(s.t, err)
}

func (s *scenario) passDays(days int) {
	period := fmt.Sprintf(" - interval '%d days'", days)
	s.db.MustExec(s.t, "update %s.processed_messages set processed_at = (processed_at at time zone 'UTC'"+period+") at time zone 'UTC'") // immutable, for Citus
	s.db.MustExec(s.t, "update %s.failed_messages set failed_at = failed_at"+period+", last_failed_at = last_failed_at"+period)
	s.db.MustExec(s.t, "update %s.discarded_messages set discarded_at = discarded_at"+period)
}
