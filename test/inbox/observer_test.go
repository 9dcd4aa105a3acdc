package inbox_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/runtest"
)

// recorder records the calls of an Observer.
type recorder struct {
	mu                       sync.Mutex
	lines                    []string
	open, committed, outages atomic.Int64
}

type witnessKey struct{}

func (w *recorder) note(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines, fmt.Sprintf(format, args...))
}

func (w *recorder) heard() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.lines)
}

func (w *recorder) observer() consumer.Observer {
	return consumer.Observer{
		Begin: func(ctx context.Context, _ []*consumer.Message) (context.Context, func(consumer.Outcome)) {
			w.open.Add(1)
			return context.WithValue(ctx, witnessKey{}, w), func(o consumer.Outcome) {
				w.open.Add(-1)
				w.committed.Add(int64(o.Commit))
			}
		},
		Failed: func(_ context.Context, err error) {
			if errors.Is(err, consumer.ErrOutage) {
				w.outages.Add(1)
			}
		},
		Settled: func(_ context.Context, settlements []consumer.Settlement) {
			for _, s := range settlements {
				w.note("%s: %v (%s) %.0fh retried=%v", s.Message.ID, s.Verdict, s.Reason, s.Age.Hours(), s.Retried)
			}
		},
		SetAside: func(_ context.Context, f consumer.Failure) { w.note("%.4s: first, %s", f.Message.ID, f.Reason) },
	}
}

func TestObserverSeesEachMessageOnce(t *testing.T) {
	t.Parallel()
	want := []string{
		"good: processed () 0h retried=false", "old: duplicate () 2h retried=false",
		"good: set aside (mismatch) 0h retried=false", "good: first, mismatch",
		"slow: set aside (failed) 0h retried=false", "slow: first, failed",
		"slow: set aside (failed) 0h retried=true", "slow: processed () 0h retried=true",
		"wait: set aside (waiting) 0h retried=false", "wait: set aside (permanent) 0h retried=true", "wait: first, permanent",
	}
	for _, maxBatch := range []int{1, 100} {
		t.Run(fmt.Sprint(maxBatch), func(t *testing.T) {
			b, w := newFixture(t, inbox.Config{}), &recorder{}
			b.MustExec(t, "insert into %s.processed_messages values ('billing', 'old', now() - interval '2 h')")
			broker, stop := runtest.Start(t, consumer.Config[pgx.Tx]{
				Inbox: b.Inbox, Observer: w.observer(), MaxBatch: maxBatch, Attempts: 1, Unordered: true,
				RetryLater: []time.Duration{time.Millisecond, time.Millisecond}, RetryPoll: 20 * time.Millisecond,
				Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, _ pgx.Tx, m *consumer.Message) error {
					assert.Same(t, w, ctx.Value(witnessKey{}))
					switch {
					case m.ID == "wait":
						return consumer.Postpone(time.Millisecond, time.Millisecond, errHandler)
					case m.ID == "slow" && m.Attempt < 3:
						return errHandler
					}
					return nil
				}),
			}, message("good", "a"), message("old", ""), message("slow", ""), message("wait", ""))
			require.NoError(t, broker.Drained(b.ctx))
			broker.Publish(message("good", "b"))
			assert.Eventually(t, func() bool { return len(w.heard()) >= len(want) }, waitTimeout, tick)
			stop()
			require.ElementsMatch(t, want, w.heard())
			require.Zero(t, w.open.Load(), "each Begin has its end")
			require.Positive(t, w.committed.Load())
		})
	}
}

func TestObserverSeesOutageBeforeHandler(t *testing.T) {
	b, w := newFixture(t, inbox.Config{}), &recorder{}
	cfg := b.idleWorker()
	cfg.Observer = w.observer()
	broker, stop := runtest.Start(t, cfg, message("a", ""))
	require.NoError(t, broker.Drained(b.ctx))
	b.MustExec(t, "alter table %s.processed_messages rename to away")
	broker.Publish(message("b", ""))
	require.Eventually(t, func() bool { return w.outages.Load() > 0 }, waitTimeout, tick)
	b.MustExec(t, "alter table %s.away rename to processed_messages")
	stop()
	require.Len(t, w.heard(), 2)
}

func TestObserverThatPanicsHarmsNoMessage(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	runtest.Drain(t, consumer.Config[pgx.Tx]{
		Inbox:   b.Inbox,
		Handler: consumer.JSON(func(context.Context, pgx.Tx, int) error { return nil }),
		Observer: consumer.Observer{
			Begin: func(_ context.Context, ms []*consumer.Message) (context.Context, func(consumer.Outcome)) {
				if ms[0].ID == "a" {
					panic("Begin")
				}
				return nil, func(consumer.Outcome) { panic("end") }
			},
			Failed:   func(context.Context, error) { panic("Failed") },
			Settled:  func(context.Context, []consumer.Settlement) { panic("Settled") },
			SetAside: func(context.Context, consumer.Failure) { panic("SetAside") },
		},
	}, message("a", "1"), message("b", "2"), message("c", "no JSON"))
	require.Equal(t, 3, b.Processed(t))
	require.Equal(t, 1, b.Int(t, "select count(*) from %s.failed_messages"))
}
