package consumer_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/stubinbox"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

const (
	asideLater = "message set aside, to be tried again later"
	asideEver  = "message set aside permanently in failed_messages: it requires action"
)

// hooked records the calls of OnSetAside.
func (f *fixture) hooked() *list[consumer.Failure] {
	var told list[consumer.Failure]
	f.cfg.OnSetAside = func(_ context.Context, failure consumer.Failure) { told.add(failure) }
	return &told
}

// The defaults match docs/failures.md.
func TestSetAsideByDefault(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		made := f.failing(100, func() error { return io.EOF })
		told := f.hooked()
		f.broker.Publish(msg("a"))
		f.start()
		advance(30 * time.Second)
		requireCounted(t, made.all(), 3)
		require.Len(t, in.setAside(), 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.NoError(t, f.broker.Drained(ctx), "it is acknowledged")
		advance(8 * time.Hour)
		require.NoError(t, f.end())
		all := made.all()
		requireCounted(t, all, 7)
		for i, wait := range []time.Duration{time.Minute, 10 * time.Minute, time.Hour, 6 * time.Hour} {
			got := all[i+3].at.Sub(all[i+2].at)
			require.GreaterOrEqual(t, got, wait*9/10)
			require.LessOrEqual(t, got, wait+time.Second, "with RetryPoll")
		}
		require.Len(t, told.all(), 1)
		require.Equal(t, consumer.ReasonFailed, told.all()[0].Reason)
		require.Equal(t, 7, told.all()[0].Attempts)
		require.Len(t, f.log.with(asideLater), 4)
		require.Len(t, f.log.with(asideEver), 1)
		require.Empty(t, in.committed())
	})
}

func TestSetAsideSucceedsLater(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.RetryLater = []time.Duration{time.Minute}
		made := f.failing(4, func() error { return io.EOF })
		told := f.hooked()
		f.broker.Publish(msg("a"))
		f.start()
		f.finishAfter(2 * time.Minute)
		requireCounted(t, made.all(), 4)
		require.Equal(t, []string{"a"}, in.committed())
		require.Empty(t, in.setAside())
		require.Empty(t, told.all())
		require.Len(t, f.log.with("message processed by a delayed retry"), 1)
	})
}

// finishAfter advances the clock, waits for the broker to drain, and stops the runner.
func (f *fixture) finishAfter(d time.Duration) {
	f.t.Helper()
	advance(d)
	f.finish()
}

func TestMismatchIsSetAsideOnce(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		id := strings.Repeat("x", consumer.MaxIDBytes)
		told := f.hooked()
		other := &message{ID: id, Body: []byte("bad")}
		f.broker.Publish(msg(id), other, &message{ID: id, Body: []byte("bad")}, msg("later"))
		f.start()
		f.finish()
		require.Equal(t, []string{id, "later"}, in.committed())
		require.Len(t, in.setAside(), 1)
		require.Len(t, told.all(), 1, "once, and not for its duplicate")
		got := in.setAside()[0]
		require.Equal(t, consumer.ReasonMismatch, got.Reason)
		require.Zero(t, got.Attempts)
		require.True(t, got.ForGood())
		require.Equal(t, "bad", string(got.Message.Body))
		require.NoError(t, consumer.CheckID(got.Message.ID))
	})
}

// A producer's ID may collide with the ID derived for a mismatch.
func TestMismatchUnderAnIDThatIsTaken(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		sum := sha256.Sum256([]byte("bad"))
		taken := "a#" + hex.EncodeToString(sum[:16])
		f.broker.Publish(msg("a"), msg(taken), &message{ID: "a", Body: []byte("bad")}, &message{ID: "a", Body: []byte("bad")})
		var tries atomic.Int32
		in.failWith(func(s stage, _ *message) error {
			if s == atAside && tries.Add(1) > 100 {
				return errUnavailable // a busy loop would stop the fake clock
			}
			return nil
		})
		f.start()
		advance(time.Second)
		require.Less(t, tries.Load(), int32(10))
		f.finish()
		require.Len(t, in.setAside(), 1)
		require.Equal(t, "bad", string(in.setAside()[0].Message.Body))
	})
}

func TestUnidentifiedIsSetAside(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.MessageID = func(m *message) (string, error) {
			if m.ID == "panics" {
				panic(io.EOF)
			}
			return m.ID, nil
		}
		told := f.hooked()
		f.broker.Publish(msg(""), msg("\xff"), msg("panics"), msg("good"))
		f.start()
		f.finish()
		require.Equal(t, []string{"good"}, in.committed())
		require.Len(t, told.all(), 3)
		for i, got := range in.setAside() {
			require.Equal(t, consumer.ReasonUnidentified, got.Reason)
			require.Equal(t, []string{"unidentified:memory/0@0", "unidentified:memory/0@1", "unidentified:memory/0@2"}[i], got.Message.ID)
			require.True(t, got.ForGood())
		}
	})
}

// A generated ID that collides with a producer's does not make the message a duplicate.
func TestUnidentifiedUnderAnIDThatIsTaken(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.broker.Publish(msg("unidentified:memory/0@1"), &message{Body: []byte("without an id")})
		f.start()
		f.finish()
		require.Len(t, in.setAside(), 1)
		require.Equal(t, "without an id", string(in.setAside()[0].Message.Body))
	})
}

// A message stays unacknowledged while an outage prevents setting it aside.
func TestOutageWhileSettingAside(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Handler = handler(func(context.Context, *Tx, *message) error { return consumer.Permanent(io.EOF) })
		told := f.hooked()
		in.failWith(func(s stage, _ *message) error {
			if s == atAside {
				return errUnavailable
			}
			return nil
		})
		f.broker.Publish(msg("a"))
		f.start()
		advance(time.Minute)
		require.Empty(t, in.setAside())
		require.Empty(t, told.all())
		in.failAll(nil)
		f.finishAfter(10 * time.Second)
		require.Len(t, in.setAside(), 1)
		require.Equal(t, 1, in.setAside()[0].Attempts, "attempted once, however often it could not be stored")
		require.Len(t, told.all(), 1)
	})
}

// slowClassifyInbox is slow to return after a handler fails.
type slowClassifyInbox struct{ *asideInbox }

// Session implements consumer.Inbox.
func (in slowClassifyInbox) Session(subscriber string) stubinbox.Session[*Tx] {
	return stubinbox.PerCall(subscriber, in.Process)
}

func (in slowClassifyInbox) Process(ctx context.Context, subscriber string, ms []*message,
	apply func(context.Context, *Tx, []*message) error) ([]consumer.Verdict, error) {
	v, err := in.asideInbox.Process(ctx, subscriber, ms, apply)
	if err != nil {
		time.Sleep(time.Second)
	}
	return v, err
}

// The retry poller sees an outage begin and end before the timeout that it caused is classified.
func TestOutageEndsBeforeTimeoutIsClassified(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Inbox = slowClassifyInbox{in}
		f.cfg.HandlerTimeout, f.cfg.RetryPoll = time.Second, 100*time.Millisecond
		calls := 0
		f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
			if calls++; calls == 1 {
				<-ctx.Done()
				return ctx.Err()
			}
			return effect(ctx, tx, m)
		})
		f.broker.Publish(msg("a"))
		f.start()
		advance(1200 * time.Millisecond)
		in.failAll(errUnavailable)
		advance(200 * time.Millisecond)
		in.failAll(nil)
		advance(400 * time.Millisecond)
		require.Equal(t, consumer.Running, f.runner.Health().State)
		f.finish()
		require.Equal(t, 2, calls)
		require.Empty(t, f.log.with("attempt failed"))
		require.Equal(t, []string{"a"}, in.committed())
	})
}

// asideInAMinute sets a message aside with a retry due in a minute.
func (f *fixture) asideInAMinute() *list[attempt] {
	f.cfg.Attempts = 1
	f.cfg.RetryLater = []time.Duration{time.Minute, time.Minute}
	made := f.failing(2, func() error { return io.EOF })
	f.broker.Publish(msg("a"))
	f.start()
	advance(10 * time.Second)
	return made
}

// Delayed retries follow the probe backoff during an outage.
func TestOutageHoldsRetriesBack(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Probe = consumer.Backoff{Min: time.Minute, Max: time.Minute}
		made := f.asideInAMinute()
		var takes atomic.Int32
		in.failWith(func(s stage, _ *message) error {
			if s == atTake {
				takes.Add(1)
			}
			return errUnavailable
		})
		advance(100 * time.Minute)
		require.Equal(t, consumer.Paused, f.runner.Health().State)
		require.LessOrEqual(t, takes.Load(), int32(1+100*10), "no more than the probe")
		require.Len(t, made.all(), 1)
		require.Len(t, f.log.with(paused), 1)
		seen := takes.Load()
		require.Positive(t, seen)
		in.failAll(nil)
		f.finishAfter(2 * time.Minute)
		requireCounted(t, made.all(), 2)
		require.Equal(t, []string{"a"}, in.committed())
		require.Equal(t, consumer.Stopped, f.runner.Health().State)
		require.Len(t, f.log.with(resumed), 1)
	})
}

// A problem limited to failed_messages, such as a slow read, does not block the streams.
func TestOutageOfRetriesAlone(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		in.failWith(func(s stage, _ *message) error {
			if s == atTake {
				return consumer.ErrOutage
			}
			return nil
		})
		f.start()
		for range 100 {
			f.broker.Publish(msgs(10)...)
			advance(time.Second)
		}
		f.finishAfter(time.Minute)
		require.Len(t, in.committed(), 10)
	})
}

func TestOutageDuringARetry(t *testing.T) {
	for _, where := range []stage{atCommit, atStatement, atStore} {
		t.Run(string(where), func(t *testing.T) {
			onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
				made := f.asideInAMinute()
				told := f.hooked()
				fails := true
				in.failWith(func(s stage, m *message) error {
					switch {
					case s == where && where != atStore:
						return errUnavailable
					case where == atStore && s == atCommit && fails:
						return io.ErrClosedPipe // an ordinary failure, which must be stored
					case s == where:
						return errUnavailable
					}
					return nil
				})
				advance(5 * time.Minute)
				require.Equal(t, 1, in.setAside()[0].Attempts, "nothing is counted")
				require.Len(t, f.log.with(asideLater), 1, "nothing is claimed to be stored")
				require.Len(t, f.log.with(paused), 1+len(f.log.with(resumed)))
				fails = false
				in.failAll(nil)
				f.finishAfter(time.Minute)
				require.Equal(t, []string{"a"}, in.committed())
				require.Equal(t, 2, made.all()[len(made.all())-1].n)
				require.Empty(t, told.all())
			})
		})
	}
}

// A running retry has DrainTimeout to finish, and no new one starts.
func TestShutdownLetsARetryFinish(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		begun := f.slowRetries(12 * time.Second)
		f.broker.Publish(msg("a"), msg("b"))
		f.start()
		advance(time.Minute + 5*time.Second)
		require.Equal(t, int32(1), begun.Load())
		require.NoError(t, f.end())
		require.Len(t, in.committed(), 1)
		require.Equal(t, int32(1), begun.Load())
		require.Len(t, in.setAside(), 1)
	})
}

func TestShutdownCancelsARetry(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		told := f.hooked()
		f.cfg.RetryLater = []time.Duration{time.Minute}
		begun := f.slowRetries(time.Minute)
		f.cfg.HandlerTimeout, f.cfg.DrainTimeout = time.Hour, time.Second
		f.broker.Publish(msg("a"))
		f.start()
		advance(time.Minute + 5*time.Second)
		require.Equal(t, int32(1), begun.Load())
		require.NoError(t, f.end())
		require.Empty(t, in.committed())
		require.Len(t, in.setAside(), 1)
		require.Equal(t, 1, in.setAside()[0].Attempts, "not counted")
		require.False(t, in.setAside()[0].ForGood())
		require.Empty(t, told.all())
		require.Len(t, f.log.with(asideLater), 1)
	})
}

// slowRetries makes immediate attempts fail and delayed retries take d.
func (f *fixture) slowRetries(d time.Duration) *atomic.Int32 {
	var begun atomic.Int32
	f.cfg.Attempts = 1
	f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
		if m.Attempt == 1 {
			return io.EOF
		}
		begun.Add(1)
		select {
		case <-time.After(d):
			return effect(ctx, tx, m)
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return &begun
}

// Delayed retries share MaxTransactions with the streams.
func TestSetAsideKeepsToMaxTransactions(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, _ *asideInbox) {
		f.cfg.MaxTransactions = 1
		var now, most atomic.Int32
		f.cfg.Attempts = 1
		f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
			most.Store(max(most.Load(), now.Add(1)))
			defer now.Add(-1)
			time.Sleep(time.Second)
			if m.Attempt == 1 && len(m.ID) == 2 {
				return io.EOF
			}
			return effect(ctx, tx, m)
		})
		f.cfg.RetryLater = []time.Duration{time.Second}
		all := msgs(30)
		f.broker.Publish(all[:10]...)
		f.start()
		advance(10500 * time.Millisecond)
		f.broker.Publish(all[10:]...) // while the first are due
		f.finishAfter(time.Minute)
		require.Equal(t, int32(1), most.Load())
		require.ElementsMatch(t, ids(all), f.inbox.committed())
	})
}

func TestSetAsideHookThatPanics(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		calls := 0
		f.cfg.RetryLater = []time.Duration{time.Minute}
		f.cfg.OnSetAside = func(context.Context, consumer.Failure) { calls++; panic("on purpose") }
		f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
			switch m.ID {
			case "permanent":
				return consumer.Permanent(io.EOF)
			case "later":
				return io.EOF
			}
			return effect(ctx, tx, m)
		})
		f.broker.Publish(msg("permanent"), msg("later"), msg("good"))
		f.start()
		f.finishAfter(5 * time.Minute)
		require.Equal(t, 2, calls)
		require.Len(t, f.log.with("Config.OnSetAside panicked"), 2)
		require.Contains(t, f.log.with("Config.OnSetAside panicked")[0]["error"], "on purpose")
		require.Equal(t, []string{"good"}, in.committed())
		require.Len(t, in.setAside(), 2)
	})
}

func TestSetAsideByClassify(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Classify = func(err error) error {
			switch {
			case errors.Is(err, io.EOF):
				return consumer.Permanent(err)
			case errors.Is(err, io.ErrShortWrite):
				return consumer.RetryAfter(time.Hour, err)
			case errors.Is(err, io.ErrNoProgress):
				return nil
			}
			return err
		}
		f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
			_ = effect(ctx, tx, m)
			return map[string]error{"eof": io.EOF, "short": io.ErrShortWrite, "fine": io.ErrNoProgress}[m.ID]
		})
		f.broker.Publish(msg("eof"), msg("short"), msg("fine"), msg("good"))
		f.start()
		f.finishAfter(time.Minute)
		require.Equal(t, []string{"fine", "good"}, in.committed())
		got := map[string]consumer.Failure{}
		for _, a := range in.setAside() {
			got[a.Message.ID] = a
		}
		require.Len(t, got, 2)
		require.Equal(t, consumer.ReasonPermanent, got["eof"].Reason)
		require.Equal(t, consumer.ReasonFailed, got["short"].Reason)
		require.Equal(t, time.Hour, got["short"].RetryIn)
		require.Equal(t, 1, got["short"].Attempts)
	})
}

// lockedNext briefly hides the next due message after each retry, as another worker's lock would.
type lockedNext struct {
	*asideInbox
	locked bool
}

func (in *lockedNext) RetrySession(subscriber string, poller stubinbox.Poller) stubinbox.RetrySession[*Tx] {
	s := in.asideInbox.RetrySession(subscriber, poller)
	return stubinbox.RetryFunc[*Tx](func(ctx context.Context, limits inboxlink.Limits, apply stubinbox.Apply[*Tx], dispose stubinbox.Dispose) stubinbox.Result {
		if in.locked {
			in.locked = false
			return stubinbox.Result{Outcome: inboxlink.NothingDue}
		}
		res := s.Retry(ctx, limits, apply, dispose)
		in.locked = len(res.Batch) > 0
		return res
	})
}

func TestRetryPollsAgainSoon(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Inbox = &lockedNext{asideInbox: in}
		f.cfg.Attempts, f.cfg.RetryLater, f.cfg.RetryPoll = 1, []time.Duration{time.Second}, time.Minute
		f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
			if m.Attempt == 1 {
				return io.EOF
			}
			return effect(ctx, tx, m)
		})
		for i := range 20 {
			f.broker.Publish(msg(fmt.Sprint("m", i)))
		}
		f.start()
		advance(2 * time.Minute)
		require.Len(t, in.committed(), 20)
		require.NoError(t, f.end())
	})
}
