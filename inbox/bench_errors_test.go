package inbox_test

import (
	"context"
	"crypto/rand"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/turns"
)

// BenchmarkCompareRareBranch compares the rate of 1900 good messages among 100 whose SQL fails,
// and alone.
func BenchmarkCompareRareBranch(b *testing.B) {
	db := pgtest.New(b)
	db.MustExec(b, "create table %s.effects (id text)")
	codes := []string{"42703", "42P01", "42883", "42501"}
	turn := 0
	turns.Compare(b, 2*len(codes),
		turns.Contender{Name: "alone", Turn: func() float64 { return 1900 / timeOfTheGood(b, db, "").Seconds() }},
		turns.Contender{Name: "among-failures", Turn: func() float64 {
			turn++
			return 1900 / timeOfTheGood(b, db, codes[turn%len(codes)]).Seconds()
		}})
}

// timeOfTheGood lets each 20th of 2000 messages fail with code, or leaves it out if that is empty.
func timeOfTheGood(b *testing.B, db *pgtest.DB, code string) (took time.Duration) {
	broker, bad := memory.New(), 0
	for i, m := range numbered(2000) {
		if i%20 == 7 {
			if m.Type = code; code == "" {
				continue
			}
			bad++
		}
		broker.Publish(m)
	}
	in, err := inbox.NewWithConfig(db.Pool, inbox.Config{Schema: db.Schema})
	require.NoError(b, err)
	var log logText
	var good atomic.Int64
	name, insert, began := rand.Text(), db.SQL("insert into %s.effects values ($1)"), time.Now()
	runner, err := consumer.New(consumer.Config[pgx.Tx]{
		Subscriber: name, Source: broker, Inbox: in, Workers: 3, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			if m.Type != "" {
				return raiseCode(ctx, tx, m.Type)
			}
			_, err := tx.Exec(ctx, insert, m.ID)
			if good.Add(1) == 1900 {
				took = time.Since(began)
			}
			return err
		}),
	})
	require.NoError(b, err)
	ctx, stop := context.WithTimeout(b.Context(), time.Minute)
	done := make(chan error)
	go func() { done <- runner.Run(ctx) }()
	assert.NoError(b, broker.Drained(ctx))
	stop()
	require.NoError(b, <-done)
	require.Equal(b, bad, db.Int(b, "select count(*) from %s.failed_messages where subscriber_id = $1", name))
	require.NotContains(b, log.String(), "paused")
	return took
}
