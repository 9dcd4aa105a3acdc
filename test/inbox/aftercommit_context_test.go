package inbox_test

import (
	"context"
	stdsql "database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// One message fails in its handler, and one at the commit. Both succeed in a delayed retry.
func TestAfterCommitCanUseTheHandlersContext(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"message", "batch", "sql", "sql batch"} {
		t.Run(kind, func(t *testing.T) {
			b := newRunnerFixture(t)
			b.MustExec(t, "create table %s.once (n int unique deferrable initially deferred)")
			b.cfg.HandlerTimeout = time.Hour
			b.cfg.Attempts = 1
			var w recorder
			var live atomic.Int32
			// handle returns a statement for the handler to run.
			handle := func(ctx context.Context, m *consumer.Message) (string, error) {
				live.Add(1)
				context.AfterFunc(ctx, func() { live.Add(-1) })
				err := inbox.AfterCommit(ctx, func(own context.Context) {
					assert.ErrorIs(t, w.afterCommit(own, "nested"), inbox.ErrNoHandler)
					assert.ErrorIs(t, w.afterCommit(ctx, "nested"), inbox.ErrNoHandler)
					w.note("%s: %v", m.ID, b.Pool.Ping(ctx))
				})
				switch {
				case m.ID == "m10" && m.Attempt == 1:
					return "select", errHandler
				case m.ID == "m15" && m.Attempt == 1:
					return b.SQL("insert into %s.once values (1), (1)"), err
				}
				return "select", err
			}
			b.handle = func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
				statement, err := handle(ctx, m)
				return errors.Join(err, inbox.Queue(tx, statement))
			}
			handleSQL := func(ctx context.Context, tx *stdsql.Tx, m *consumer.Message) error {
				statement, err := handle(ctx, m)
				_, execErr := tx.ExecContext(ctx, statement)
				return errors.Join(err, execErr)
			}
			switch kind {
			case "batch":
				b.cfg.MaxBatch = 10
			case "sql":
				b.cfg.Handler = inbox.SQL(handleSQL)
			case "sql batch":
				b.cfg.Handler = nil
				b.cfg.Batch = inbox.SQLBatch(func(ctx context.Context, tx *stdsql.Tx, ms []*consumer.Message) (err error) {
					for _, m := range ms {
						err = errors.Join(err, handleSQL(ctx, tx, m))
					}
					return err
				})
			}
			var want []string
			for i := range 20 {
				b.broker.Publish(message(fmt.Sprint("m", i), ""))
				want = append(want, fmt.Sprintf("m%d: <nil>", i))
			}
			b.start()
			poll.Until(t, "all functions have run", func() bool { return len(w.heard()) >= len(want) })
			require.ElementsMatch(t, want, w.heard())
			poll.Until(t, "the context of every attempt is canceled", func() bool { return live.Load() == 0 })
		})
	}
}

func TestAfterCommitCancelsTheHandlersContextAtItsDeadline(t *testing.T) {
	b := runnerOn(newFixture(t, inbox.Config{CommitTimeout: 3 * time.Second}))
	b.cfg.HandlerTimeout = time.Hour
	var w recorder
	b.handle = func(ctx context.Context, _ pgx.Tx, _ *consumer.Message) error {
		return inbox.AfterCommit(ctx, func(own context.Context) {
			<-ctx.Done()
			deadline, _ := own.Deadline()
			w.note("early: %t", time.Now().Before(deadline))
		})
	}
	b.start()
	b.publish(message("m1", ""))
	require.Equal(t, []string{"early: false"}, w.heard())
}
