package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/stubinbox"
)

var errNoColumn = fmt.Errorf("%w: no such column", consumer.ErrPossibleOutage)

// rareBranch fails for the messages whose id begins with "b".
func rareBranch(ctx context.Context, tx *Tx, m *message) error {
	time.Sleep(time.Millisecond)
	if m.ID[0] == 'b' {
		return errNoColumn
	}
	return effect(ctx, tx, m)
}

// publishPattern publishes a good message for each g, and a bad one for each b.
func (f *fixture) publishPattern(key, pattern string) {
	for i, c := range pattern {
		f.broker.Publish(keyed(key, fmt.Sprintf("%c%d", c, i)))
	}
}

func TestPossibleOutageCountsIfOthersCommit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		key, pattern string
		within       time.Duration
	}{
		"first":      {"", "bgggggggg", 2 * time.Second},
		"burst":      {"", strings.Repeat("b", 50) + strings.Repeat("g", 50), 2 * time.Second},
		"every 20th": {"", strings.Repeat("gggggggggggggggggggb", 20), 3 * time.Second},
		"alone":      {"", "b", 35 * time.Second},
		"one key":    {"k", strings.Repeat("bggg", 20), 45 * time.Second},
	} {
		for _, size := range [][2]int{{1, 1}, {3, 1}, {1, 16}, {3, 16}} {
			t.Run(fmt.Sprint(name, size), func(t *testing.T) {
				onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
					f.cfg.Workers, f.cfg.MaxBatch, f.cfg.Handler = size[0], size[1], handler(rareBranch)
					f.publishPattern(c.key, c.pattern)
					f.start()
					advance(c.within)
					require.Len(t, f.inbox.committed(), strings.Count(c.pattern, "g"))
					require.Len(t, in.setAside(), strings.Count(c.pattern, "b"))
					advance(2 * time.Minute)
					for _, a := range in.setAside() {
						require.Equal(t, 4, a.Attempts, "the schedule goes on without further proof")
					}
					require.NotContains(t, fmt.Sprint(f.log.aboveDebug()), "paused")
				})
			})
		}
	}
}

func TestPossibleOutagePausesIfAllFail(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		var migrated atomic.Bool
		var runs atomic.Int64
		f.cfg.Workers, f.cfg.Attempts = 3, 1
		f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
			if runs.Add(1); !migrated.Load() {
				return errNoColumn
			}
			return effect(ctx, tx, m)
		})
		f.broker.Publish(msgs(100)...)
		f.start()
		for range 600 {
			advance(time.Second)
			require.Equal(t, consumer.Paused, f.runner.Health().State)
		}
		require.Less(t, runs.Load(), int64(100+3*600), "one probe at a time")
		migrated.Store(true)
		advance(time.Second)
		require.Len(t, f.inbox.committed(), 100)
		require.Empty(t, in.setAside())
		require.True(t, f.runner.Health().OK())
	})
}

func TestPossibleOutageBlocksNoNewMessage(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Handler = handler(rareBranch)
		f.publishPattern("", strings.Repeat("b", 100))
		f.start()
		advance(time.Minute)
		require.Equal(t, consumer.Paused, f.runner.Health().State)
		f.broker.Publish(msg("good"))
		advance(5 * time.Millisecond)
		require.Equal(t, []string{"good"}, f.inbox.committed())
		advance(time.Second)
		require.Len(t, in.setAside(), 100)
	})
}

func TestOutagesEndWithinASecond(t *testing.T) {
	t.Parallel()
	for _, outage := range []error{consumer.ErrOutage, consumer.ErrNoCapacity} {
		t.Run(outage.Error(), func(t *testing.T) {
			onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
				f.cfg.Workers, f.cfg.Attempts = 4, 1
				in.failAll(outage)
				f.broker.Publish(msgs(10)...)
				f.start()
				advance(10 * time.Minute)
				require.Equal(t, consumer.Paused, f.runner.Health().State)
				in.failAll(nil)
				advance(time.Second)
				require.Len(t, f.inbox.committed(), 10)
			})
		})
	}
}

func TestPossibleOutageOfOneMessageIsLoggedOnce(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, _ *asideInbox) {
		f.cfg.Handler = handler(rareBranch)
		f.publishPattern("", "b")
		f.start()
		for range 20 {
			advance(time.Second)
			require.Equal(t, 1, strings.Count(fmt.Sprint(f.log.aboveDebug()), "WARN attempt is not counted yet"))
		}
	})
}

// fillDisk fails messages whose ID begins with "b" with ErrDiskFull until free is called.
func (f *fixture) fillDisk() (free func()) {
	var room atomic.Bool
	f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
		if m.ID[0] == 'b' && !room.Load() {
			return consumer.ErrDiskFull
		}
		return effect(ctx, tx, m)
	})
	return func() { room.Store(true) }
}

func TestDiskFullForAllCostsNoAttempt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		key      string
		n, batch int
	}{{"", 1, 1}, {"", 6, 1}, {"", 6, 16}, {"k", 50, 1}, {"k", 50, 16}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
				f.cfg.Attempts, f.cfg.MaxBatch = 1, c.batch
				free := f.fillDisk()
				f.publishPattern(c.key, strings.Repeat("b", c.n))
				f.start()
				advance(5 * time.Minute)
				require.Empty(t, in.setAside())
				require.Equal(t, consumer.Paused, f.runner.Health().State)
				free()
				advance(time.Second)
				require.Len(t, f.inbox.committed(), c.n)
				require.True(t, f.runner.Health().OK())
			})
		})
	}
}

// A commit may succeed on a full disk if its row fits into an existing page.
func TestDiskFullNeedsACommitForEachAttempt(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.fillDisk()
		f.broker.Publish(msg("big"))
		f.start()
		for _, small := range msgs(3) {
			advance(time.Minute)
			require.Empty(t, in.setAside())
			f.broker.Publish(small)
		}
		advance(5 * time.Minute)
		require.Equal(t, 3, in.setAside()[0].Attempts, "also from the table")
		require.True(t, f.runner.Health().OK())
		f.broker.Publish(msg("good"))
		advance(5 * time.Second)
		require.Equal(t, 4, in.setAside()[0].Attempts)
	})
}

func TestDiskFullHoldsNoKeyForEver(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Probe = consumer.Backoff{Min: 5 * time.Second, Max: 5 * time.Second}
		f.fillDisk()
		f.publishPattern("k", "bg")
		f.start()
		advance(119 * time.Minute)
		require.Empty(t, in.setAside())
		advance(2 * time.Minute)
		require.Equal(t, []string{"g1"}, f.inbox.committed())
	})
}

// Polling for retries succeeds on a full disk, so it must not end the pause.
func TestDiskFullUnderClaimsIsOnePause(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Probe = consumer.Backoff{Min: 10 * time.Second, Max: 10 * time.Second}
		in.failAll(errUnavailable)
		f.start()
		advance(3 * time.Second) // the retry poller is the next probe
		in.failWith(func(s stage, _ *message) error {
			if s == atClaim {
				return errUnavailable
			}
			return nil
		})
		f.broker.Publish(msg("m"))
		advance(5 * time.Minute)
		require.Empty(t, f.log.with(resumed))
		in.failAll(nil)
		f.finish()
		require.Len(t, f.log.with(resumed), 1)
	})
}

var errConnClosed = errors.New("conn closed")

// losingInbox reports a handler's errConnClosed as an outage, like an inbox that lost its connection.
type losingInbox struct{ *memInbox }

// Session implements consumer.Inbox.
func (in losingInbox) Session(subscriber string) stubinbox.Session[*Tx] {
	return stubinbox.PerCall(subscriber, in.Process)
}

// Process runs one transaction.
func (in losingInbox) Process(ctx context.Context, subscriber string, ms []*message,
	apply func(context.Context, *Tx, []*message) error) ([]consumer.Verdict, error) {
	v, err := in.memInbox.Process(ctx, subscriber, ms, apply)
	if errors.Is(err, errConnClosed) {
		err = fmt.Errorf("%w: %w", consumer.ErrOutage, err)
	}
	return v, err
}

// If a message always kills its connection, the sixth time in a row is a failed attempt.
// The other messages of its batch are not affected.
//
// Guarantee: I7.
func TestOutageCausedByOneMessageIsLimited(t *testing.T) {
	t.Parallel()
	for _, maxBatch := range []int{1, 4} {
		t.Run(fmt.Sprintf("MaxBatch=%d", maxBatch), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				f.cfg.Inbox = losingInbox{f.inbox}
				f.cfg.MaxBatch = maxBatch
				var attempts list[string]
				f.cfg.Handler = handler(func(_ context.Context, tx *Tx, m *message) error {
					attempts.add(fmt.Sprint(m.ID, " ", m.Attempt))
					if m.ID == "m1" && m.Attempt == 1 {
						return errConnClosed
					}
					return tx.Do(m.ID)
				})
				f.broker.Publish(msgs(4)...)
				f.start()
				f.finish()
				require.ElementsMatch(t, ids(msgs(4)), f.inbox.committed())
				require.Len(t, f.log.with("attempt failed"), 1)
				runs := map[string]int{}
				for _, a := range attempts.all() {
					runs[a]++
				}
				require.Equal(t, 1, runs["m1 2"])
				if maxBatch == 1 {
					require.Equal(t, map[string]int{"m0 1": 1, "m1 1": 6, "m1 2": 1, "m2 1": 1, "m3 1": 1}, runs)
				}
				require.Greater(t, runs["m1 1"], 5)
			})
		})
	}
}

// losingAsideInbox is a losingInbox that can set messages aside.
type losingAsideInbox struct{ *asideInbox }

// Session implements consumer.Inbox.
func (in losingAsideInbox) Session(subscriber string) stubinbox.Session[*Tx] {
	return stubinbox.PerCall(subscriber, in.Process)
}

// Process runs one transaction.
func (in losingAsideInbox) Process(ctx context.Context, subscriber string, ms []*message,
	apply func(context.Context, *Tx, []*message) error) ([]consumer.Verdict, error) {
	return losingInbox{in.memInbox}.Process(ctx, subscriber, ms, apply)
}

// Probes keep backing off while a handler fails, although polling for retries succeeds.
func TestOutageCausedByTheOnlyMessageBacksOff(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Inbox = losingAsideInbox{in}
		f.cfg.Attempts = 10
		f.cfg.Retry = consumer.Backoff{Min: time.Second, Max: time.Second}
		f.cfg.Handler = handler(func(context.Context, *Tx, *message) error { return errConnClosed })
		f.broker.Publish(msgs(1)...)
		f.start()
		advance(time.Minute)
		require.Empty(t, in.setAside())
		advance(5 * time.Minute)
		require.Len(t, in.setAside(), 1)
	})
}

// The pause ends when the only message becomes a dead letter, because no probe is left.
func TestOutageEndsWhenItsCauseBecomesADeadLetter(t *testing.T) {
	onDead(t, func(t *testing.T, f *fixture, in *asideInbox, l *fakeDeadLetter) {
		f.cfg.Inbox = losingAsideInbox{in}
		f.cfg.Handler = handler(func(context.Context, *Tx, *message) error { return errConnClosed })
		f.broker.Publish(msgs(1)...)
		f.start()
		require.NoError(t, f.broker.Drained(t.Context()))
		require.EqualValues(t, 1, l.calls.Load())
		advance(time.Hour)
		require.Equal(t, consumer.Running, f.runner.Health().State)
	})
}

// After one lost connection, workers do not wait for a slow probe to finish.
func TestOutageInOneOfSeveralSlowHandlers(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Inbox = losingAsideInbox{in}
		f.cfg.Workers = 4
		lost := false // attempts at m3 never overlap
		f.cfg.Handler = handler(func(_ context.Context, tx *Tx, m *message) error {
			if m.ID == "m3" && !lost {
				lost = true
				time.Sleep(5 * time.Second)
				return errConnClosed
			}
			time.Sleep(20 * time.Second)
			return tx.Do(m.ID)
		})
		f.broker.Publish(msgs(8)...)
		f.start()
		advance(6 * time.Second)
		require.Equal(t, consumer.Paused, f.runner.Health().State)
		advance(5 * time.Second) // the maximum probe delay
		require.Equal(t, consumer.Running, f.runner.Health().State)
		f.finish()
		require.ElementsMatch(t, ids(msgs(8)), f.inbox.committed())
	})
}
