package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

// failingWith returns err for the messages whose ID begins with "b".
func failingWith(err error) handler {
	return func(ctx context.Context, tx *Tx, m *message) error {
		time.Sleep(time.Millisecond)
		if m.ID[0] == 'b' {
			return err
		}
		return effect(ctx, tx, m)
	}
}

// trickle publishes n good messages, one every 100 ms.
func (f *fixture) trickle(n int) {
	for _, m := range msgs(n) {
		f.broker.Publish(m)
		advance(100 * time.Millisecond)
	}
}

// Guarantee: I5, I7.
func TestHandlerOutageOfOneMessageHoldsOnlyItsKey(t *testing.T) {
	t.Parallel()
	for _, size := range [][2]int{{1, 1}, {3, 16}} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
				f.cfg.Workers = size[0]
				f.cfg.MaxBatch = size[1]
				available := time.Now().Add(2 * time.Minute)
				f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
					assert.Equal(t, 1, m.Attempt)
					if m.ID == "charge" && time.Now().Before(available) {
						return errUnavailable
					}
					return effect(ctx, tx, m)
				})
				f.broker.Publish(keyed("k", "charge"), keyed("k", "ship"))
				f.start()
				f.trickle(600)
				require.Len(t, f.inbox.committed(), 600)
				advance(30 * time.Second)
				require.True(t, f.runner.Health().OK(), "also without traffic")
				require.Contains(t, fmt.Sprint(f.log.aboveDebug()), "WARN message waits for an unavailable dependency")
				advance(time.Minute)
				require.Equal(t, []string{"charge", "ship"}, f.inbox.committed()[600:])
				require.Empty(t, in.setAside())
			})
		})
	}
}

// The decoder's network error may come from a link in one message, so it must not block a key forever.
func TestDecoderOutageOfOneMessageCountsIfOthersSucceed(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Handler = consumer.Decode(func(_ context.Context, m *message) (*message, error) {
			if m.ID == "bad" {
				return nil, &net.DNSError{Err: "no such host"}
			}
			return m, nil
		}, effect)
		f.broker.Publish(msg("bad"))
		f.start()
		advance(time.Hour)
		require.Empty(t, in.setAside())
		f.trickle(10)
		require.Len(t, in.setAside(), 1)
		require.Equal(t, consumer.ReasonFailed, in.setAside()[0].Reason, "a message that waits for a dependency is stored too")
	})
}

// Storing a message without an ID is a commit, but shows nothing about the handler's dependency.
func TestHandlerOutageOfAllMessagesCostsNoAttempt(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Attempts = 1
		f.cfg.Handler = failingWith(errUnavailable)
		f.broker.Publish(msg("bad"))
		f.start()
		for range 30 {
			f.broker.Publish(msg(""))
			advance(time.Minute)
		}
		require.False(t, slices.ContainsFunc(in.setAside(), func(f consumer.Failure) bool { return f.Message.ID == "bad" }))
	})
}

func TestFailingMessagesThatFillTheBufferHideNoOthers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		err    error
		key    string
		within time.Duration
	}{
		"possible outage":          {errNoColumn, "", 5 * time.Second},
		"possible outage, one key": {errNoColumn, "tenant", 5 * time.Second},
		"outage":                   {errUnavailable, "", 30 * time.Minute},
		"outage, one key":          {errUnavailable, "tenant", time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			onAside(t, func(t *testing.T, f *fixture, _ *asideInbox) {
				f.cfg.Buffer = 20
				f.cfg.Handler = failingWith(c.err)
				f.publishPattern(c.key, strings.Repeat("b", 70))
				f.broker.Publish(msgs(10)...)
				f.start()
				advance(c.within)
				require.Len(t, f.inbox.committed(), 10)
			})
		})
	}
}

func TestDecodeWithAnEmptyLinkBlocksNoKey(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Handler = consumer.Decode(func(_ context.Context, m *message) (*message, error) {
			if m.ID != "bad" {
				return m, nil
			}
			_, err := (&http.Client{Transport: &http.Transport{}}).Get("")
			return nil, err
		}, effect)
		f.broker.Publish(keyed("k", "bad"), keyed("k", "next"))
		f.start()
		advance(time.Minute)
		require.Equal(t, []string{"next"}, in.committed())
		require.Empty(t, f.log.with(paused))
	})
}

// unroutable is a DeadLetter that fails for the message "bad0".
type unroutable struct {
	consumer.DeadLetter
	err error
}

func (u unroutable) Publish(ctx context.Context, f consumer.Failure) error {
	if f.Message.ID == "bad0" {
		return u.err
	}
	return u.DeadLetter.Publish(ctx, f)
}

func TestOneDeadLetterDoesNotPauseTheRunnerIfOthersArePublished(t *testing.T) {
	t.Parallel()
	for _, workers := range []int{1, 4} {
		t.Run(fmt.Sprint(workers), func(t *testing.T) {
			onDead(t, func(t *testing.T, f *fixture, in *asideInbox, l *fakeDeadLetter) {
				f.cfg.Workers = workers
				f.cfg.DeadLetter = unroutable{l, errUnavailable}
				f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
					if m.ID == "bad1" {
						time.Sleep(time.Second)
					}
					return bad(ctx, tx, m)
				})
				f.broker.Publish(msg("bad1"), msg("bad0"))
				if workers == 1 {
					f.broker.Publish(msg("bad2"))
				}
				f.start()
				advance(5 * time.Second)
				f.broker.Publish(msg("good"))
				advance(30 * time.Second)
				require.Equal(t, []string{"good"}, in.committed())
				require.Equal(t, "bad0", f.runner.Health().Unstored[0].ID)
			})
		})
	}
}

func TestOnlyDeadLetterPausesTheRunnerForALimitedTime(t *testing.T) {
	onDead(t, func(t *testing.T, f *fixture, in *asideInbox, l *fakeDeadLetter) {
		f.cfg.DeadLetter = unroutable{l, errors.New("no binding")}
		f.cfg.Handler = handler(bad)
		f.broker.Publish(msg("bad0"))
		f.start()
		f.broker.Publish(msg("good"))
		advance(6 * time.Minute)
		require.Equal(t, []string{"good"}, in.committed())
		require.NoError(t, f.end())
		require.Contains(t, f.unacknowledged(), "bad0")
	})
}
