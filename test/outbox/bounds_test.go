package outbox_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/outbox"
)

// panickingTargeter panics when it is asked for the target of the event "poison".
type panickingTargeter struct{ publisherFunc }

func (panickingTargeter) Target(m *consumer.Message) brokers.Target {
	if m.ID == "poison" {
		panic("bug")
	}
	return brokers.Target{Name: m.Topic}
}

func TestUncountedFailureOfOneEventIsItsOwn(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"outage", "panic", "not sent", "panic in Target"} {
		t.Run(fault, func(t *testing.T) {
			s := newFixture(t)
			publish := publisherFunc(func(ctx context.Context, ms []*consumer.Message) []error {
				switch {
				case !slices.Contains(ids(ms), "poison"):
					return s.Publish(ctx, ms)
				case fault == "panic":
					panic("bug")
				case fault == "not sent":
					return slices.Repeat([]error{brokers.ErrNotSent}, len(ms))
				}
				return slices.Repeat([]error{consumer.ErrOutage}, len(ms))
			})
			cfg := outbox.Config{Publisher: publish, RetryLater: []time.Duration{}}
			if fault == "panic in Target" {
				cfg.Publisher = panickingTargeter{publish}
			}
			s.write(lane("t", "0", "poison", "1")...)
			s.dispatch(cfg)
			s.await("the event to be set aside", func() bool {
				s.write(outbox.Event{Topic: "other"})
				return s.Int(t, "select count(*) from %s.failed_messages") > 0
			})
			ms := slices.DeleteFunc(s.published(), func(m *consumer.Message) bool { return m.Topic != "t" })
			require.Equal(t, numbers(2), ids(ms))
			require.Equal(t, 1, s.Int(t, "select count(*) from %s.failed_messages"))
		})
	}
}

func TestCallsAreAdmittedBeforeTheyStart(t *testing.T) {
	s := newFixture(t)
	const events, limit = 4500, 4096
	s.MustExec(t, `insert into %s.outbox (shard, id, aggregatetype, type) select mod(n, 16), n, n, '' from generate_series(1, $1) n`, events)
	hanging, release := context.WithCancel(t.Context())
	defer release()
	var calls atomic.Int32
	s.dispatch(outbox.Config{PublishTimeout: time.Hour, Publisher: targeted{func(context.Context, []*consumer.Message) []error {
		calls.Add(1)
		<-hanging.Done()
		return nil
	}, brokers.Target{Concurrency: 1}}})
	s.await("all calls to be detached", func() bool { return s.Int(t, "select count(*) from %s.outbox_leases") >= limit })
	require.LessOrEqual(t, int(calls.Load()), limit)
	release()
	s.awaitRows(0, "outbox")
}

func TestWaitingRetriesCostNoWriteAndDelayNoOther(t *testing.T) {
	s := newFixture(t)
	s.setAsideForGood(append(slices.Repeat([]outbox.Event{{Topic: "full"}}, 300), outbox.Event{Topic: "free"})...)
	s.MustExec(t, "update %s.failed_messages set next_attempt_at = case topic when 'full' then timestamptz '2000-01-01' else '2001-01-01' end")
	var full atomic.Bool
	full.Store(true)
	s.failWith(func(m *consumer.Message) error {
		if m.Topic == "full" && full.Load() {
			return brokers.ErrBackPressure
		}
		return nil
	})
	s.dispatch(outbox.Config{BatchSize: 100, Publisher: targeted{s.Publish, brokers.Target{Concurrency: 2}}})
	s.awaitRows(0, "failed_messages where topic = 'free'")
	require.Less(t, s.Int(t, "select count(*) from %s.failed_messages where next_attempt_at > '2002-01-01'"), 100)
	full.Store(false)
	s.awaitRows(0, "failed_messages")
}
