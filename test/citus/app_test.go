//go:build citus

package citus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/retention"
	"github.com/ackafter/ackafter/steps"
)

// The first event of a key fails, so the others wait behind it until the retry poll finds them.
func TestAppRetriesInOrder(t *testing.T) {
	inBothLayouts(t, func(t *testing.T, f fixture) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var log strings.Builder
		app, err := ackafter.Open(ctx, ackafter.Config{
			DatabaseURL: os.Getenv("CITUS_URL"), Schema: f.Schema, Keep: time.Hour, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		})
		require.NoError(t, err)
		defer app.Close()
		store := app.Steps()
		handled := make(chan string, 100)
		app.Consume(ackafter.Consumer{
			Name: subscriber, Source: app.Local(""),
			Configure: func(cfg *consumer.Config[pgx.Tx]) {
				cfg.Attempts = 1
				cfg.RetryLater = []time.Duration{time.Second}
			},
			Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
				_, err := steps.Do(ctx, store.FromContext(ctx), "charge", func(context.Context, string) (string, error) { return "ch_1", nil })
				if m.ID == "0" && m.Attempt == 1 {
					return errDeclined
				}
				handled <- m.ID
				return errors.Join(err, f.book(ctx, tx, m.ID))
			}),
		})
		var running sync.WaitGroup
		running.Go(func() { assert.NoError(t, app.Run(ctx)) })
		for i := range 3 {
			require.NoError(t, pgx.BeginFunc(ctx, app.Pool(), func(tx pgx.Tx) error {
				return outbox.Write(ctx, tx, outbox.Event{ID: fmt.Sprint(i), Topic: "t", Key: "k"})
			}))
		}
		f.await(t, 3, "%s.ledger")
		require.Equal(t, []string{"0", "1", "2"}, []string{<-handled, <-handled, <-handled})
		current, err := status.Read(ctx, f.Pool, f.Schema)
		require.NoError(t, err)
		require.NotNil(t, current.Find(subscriber))
		stop()
		running.Wait()
		require.NotContains(t, log.String(), "SQLSTATE")
	})
}

func TestOnlyTheStepOfAFailedRequestIsAnOrphan(t *testing.T) {
	inBothLayouts(t, func(t *testing.T, f fixture) {
		store, err := steps.New(f.Pool, steps.Config{Schema: f.Schema})
		require.NoError(t, err)
		defer store.Close()
		for id, result := range map[string]error{"committed": nil, "failed": errDeclined} {
			_, err := f.keys.Do(t.Context(), idempotency.Call{Tenant: "acme", Operation: "pay", Key: id},
				func(ctx context.Context, tx pgx.Tx) (idempotency.Answer, error) {
					_, err := steps.Do(ctx, store.Of("orders", id), "charge", func(context.Context, string) (string, error) { return "ch_1", nil })
					return idempotency.Answer{}, errors.Join(err, f.book(ctx, tx, id), result)
				})
			require.ErrorIs(t, err, result)
		}
		var orphans []string
		require.NoError(t, store.UndoOrphans(t.Context(), 0, func(_ context.Context, o steps.Orphan) error {
			orphans = append(orphans, o.ScopeID)
			return nil
		}))
		require.Equal(t, []string{"failed"}, orphans)
	})
}

func TestEachSubscriberHasItsOwnPeriod(t *testing.T) {
	inBothLayouts(t, func(t *testing.T, f fixture) {
		f.MustExec(t, `insert into %s.processed_messages (subscriber_id, message_id, processed_at)
			select name, i::text, now() - interval '2 hours' from unnest('{short,long,unset}'::text[]) name, generate_series(1, 10) i`)
		for name, keep := range map[string]time.Duration{"short": time.Hour, "long": 3 * time.Hour} {
			cleaner, err := retention.New(retention.Config{Pool: f.Pool, Schema: f.Schema, Subscribers: []string{name}, Keep: keep, DutyCycle: 1, Logger: quiet})
			require.NoError(t, err)
			_, err = cleaner.Clean(t.Context())
			require.NoError(t, err)
		}
		require.Equal(t, 20, f.Processed(t))
		require.Zero(t, f.Int(t, "select count(*) from %s.processed_messages where subscriber_id = 'short'"))
		require.Equal(t, 1, f.Int(t, "select count(*) from %s.retention where deleted_before is not null"))
	})
}

// An update overtakes the creation that it needs.
func TestEarlyMessageLetsAnotherTopicPass(t *testing.T) {
	inBothLayouts(t, func(t *testing.T, f fixture) {
		app, err := ackafter.Open(t.Context(), ackafter.Config{DatabaseURL: os.Getenv("CITUS_URL"), Schema: f.Schema, Keep: time.Hour, Logger: quiet})
		require.NoError(t, err)
		defer app.Close()
		var created atomic.Bool
		app.Consume(ackafter.Consumer{
			Name: subscriber, Source: app.Local(""),
			Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
				if m.Topic == "updated" && !created.Load() {
					return consumer.TooEarly(time.Hour, 24*time.Hour, pgx.ErrNoRows)
				}
				created.Store(true)
				return f.book(ctx, tx, m.ID)
			}),
		})
		var running sync.WaitGroup
		defer running.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		running.Go(func() { assert.NoError(t, app.Run(ctx)) })
		for i, topic := range []string{"updated", "created"} {
			require.NoError(t, pgx.BeginFunc(ctx, app.Pool(), func(tx pgx.Tx) error {
				return outbox.Write(ctx, tx, outbox.Event{ID: fmt.Sprint(i), Topic: topic, Key: "k"})
			}))
			f.await(t, i+1, "%s.failed_messages")
		}
		f.MustExec(t, "update %s.failed_messages set next_attempt_at = now() where topic = 'updated'")
		f.await(t, 2, "%s.ledger")
		f.await(t, 0, "%s.failed_messages")
	})
}
