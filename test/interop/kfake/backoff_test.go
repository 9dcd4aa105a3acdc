package kfake

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// Joining fails at first. The waits begin with Backoff.Min, not with Backoff.Max.
func TestJoinBacksOff(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		c := newCluster(t)
		topic := kafkatest.New(t, c.ListenAddrs(), 1)
		topic.Send(0, "a")
		var joins atomic.Int32
		c.ControlKey(int16(kmsg.JoinGroup), func(kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			if joins.Add(1) <= 3 {
				return nil, errors.New("away"), true
			}
			return nil, nil, false
		})
		config := topic.Config()
		config.Backoff.Min, config.Backoff.Max = time.Millisecond, time.Hour
		with.start(t, config).Want("a")
	})
}

// The group is full. Health says so, and the member joins when it may.
func TestGroupIsFull(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		c := newCluster(t)
		topic := kafkatest.New(t, c.ListenAddrs(), 1)
		topic.Send(0, "a")
		var full atomic.Bool
		full.Store(true)
		c.ControlKey(int16(kmsg.JoinGroup), func(request kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			res := request.ResponseKind().(*kmsg.JoinGroupResponse)
			res.ErrorCode = kerr.GroupMaxSizeReached.Code
			return res, nil, full.Load()
		})
		w := with.start(t, topic.Config())
		poll.Until(t, "Health says why", func() bool {
			err := w.Source.Health()
			return errors.Is(err, consumer.ErrOutage) && strings.Contains(err.Error(), with.says("group.max.size", "GROUP_MAX_SIZE_REACHED"))
		})
		full.Store(false)
		w.Want("a")
	})
}

// A serve that returns immediately does not cause a tight rebalance loop.
func TestEarlyServeReturnBacksOff(t *testing.T) {
	with := onlyBuiltIn(t, noSuchSetting)
	simulate(t, func(t *testing.T) {
		c := newVirtualCluster(t, 3)
		topic := c.newTopic(1)
		config := topic.Defaults()
		config.Backoff.Min, config.Backoff.Max = time.Minute, time.Minute
		source := with.source(t, config)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var began time.Time
		served := 0
		err := source.Run(ctx, func(context.Context, consumer.Stream) error {
			if served++; served == 1 {
				began = time.Now()
			} else if served == 5 {
				cancel()
			}
			return nil
		})
		if took := time.Since(began); err != nil || took < 4*config.Backoff.Min/2 {
			t.Errorf("5 streams came within %v (%v), with a Backoff.Min of %v", took, err, config.Backoff.Min)
		}
	})
}

// The backoff resets after a stable membership. Each loss here causes one failed join.
func TestBackoffResetsAfterStableMembership(t *testing.T) {
	simulateEach(t, func(t *testing.T, with client) {
		c := newVirtualCluster(t, 3)
		topic := c.newTopic(1)
		topic.Send(0, "a")
		var lost atomic.Bool
		c.ControlKey(int16(kmsg.JoinGroup), func(request kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			if lost.Swap(false) {
				resp := request.ResponseKind().(*kmsg.JoinGroupResponse)
				resp.ErrorCode = kerr.CoordinatorNotAvailable.Code
				return resp, nil, true
			}
			return nil, nil, false
		})
		config := topic.Defaults()
		config.Backoff.Max = time.Hour
		w := with.start(t, config)
		for range 18 {
			w.Next()                // the same one in each generation, since nobody acknowledges it
			time.Sleep(time.Minute) // makes the membership count as stable
			lost.Store(true)
			if err := topic.Evict(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	})
}
