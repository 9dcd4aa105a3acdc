package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

const deadlockWarning = "handlers deadlock, which slows the consumer: lock rows in the same order in every transaction, for example sorted by ID"

func conflict(code string) error {
	return fmt.Errorf("%w: %w", consumer.ErrContention, &pgconn.PgError{Code: code})
}

func TestDeadlocksOfAllStreamsAreLoggedOnceAMinute(t *testing.T) {
	for code, warnings := range map[string]int{"40P01": 3, "40001": 0, "55P03": 0} {
		t.Run(code, func(t *testing.T) {
			onBoth(t, func(t *testing.T, f *fixture) {
				f.onStreams(4)
				var conflicts atomic.Int32
				f.inbox.failWith(func(s stage, _ *message) error {
					if s == atCommit && conflicts.Add(-1) >= 0 {
						return conflict(code)
					}
					return nil
				})
				f.start()
				for i := range 15 {
					conflicts.Store(2)
					f.broker.Publish(keyed(fmt.Sprint(i), fmt.Sprint(i)))
					advance(10 * time.Second)
				}
				f.finish()
				require.Len(t, f.log.with(deadlockWarning), warnings)
			})
		})
	}
}

func TestDeadlockOfADelayedRetryIsLogged(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		var deadlocked atomic.Bool
		f.cfg.Handler = consumer.HandlerFunc[*Tx](func(ctx context.Context, tx *Tx, m *message) error {
			switch {
			case m.Attempt == 1:
				return consumer.RetryAfter(5*time.Minute, errors.New("not yet"))
			case !deadlocked.Swap(true):
				return conflict("40P01")
			}
			return effect(ctx, tx, m)
		})
		f.broker.Publish(msg("a"))
		f.start()
		advance(time.Minute)
		require.Len(t, in.setAside(), 1)
		advance(10 * time.Minute)
		f.finish()
		require.Equal(t, []string{"a"}, f.inbox.committed())
		require.Len(t, f.log.with(deadlockWarning), 1)
	})
}
