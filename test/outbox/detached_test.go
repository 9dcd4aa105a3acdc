package outbox_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/tables/outboxrow"
	"github.com/ackafter/ackafter/outbox"
)

// Storing a failure requires the lock of its shard, which another dispatcher may hold for long.
func TestSlowFailuresDoNotDelaySlowSuccesses(t *testing.T) {
	s := newFixture(t)
	failing, fail := context.WithCancel(t.Context())
	succeeding, succeed := context.WithCancel(t.Context())
	s.write(slices.Concat(lane("bad", "0"), lane("good", "1"))...)
	s.dispatch(outbox.Config{Workers: 1, DatabaseTimeout: time.Hour, RetryLater: []time.Duration{}, Publisher: targeted{
		func(_ context.Context, ms []*consumer.Message) []error {
			if ms[0].Topic == "bad" {
				<-failing.Done()
				return []error{errors.New("rejected")}
			}
			<-succeeding.Done()
			return nil
		}, brokers.Target{Concurrency: 1},
	}})
	s.awaitRows(2, "outbox_leases")
	other := s.open()
	_, err := other.Exec(t.Context(), s.SQL("select pg_advisory_xact_lock(tableoid::int4, $1::int4 + shard) from %s.outbox where id = '0'"),
		int32(outboxrow.Lane("", ""))*16)
	require.NoError(t, err)
	fail()
	s.awaitRows(1, "outbox o, pg_locks where id = '0' and classid = o.tableoid and not granted")
	succeed()
	s.awaitRows(0, "outbox where id = '1'")
	require.NoError(t, other.Rollback(t.Context()))
	s.awaitRows(1, "failed_messages")
}

func TestShutdownSettlesInterruptedCalls(t *testing.T) {
	s := newFixture(t)
	s.write(lane("slow", "sent", "interrupted")...)
	stop := s.run(s.dispatcher(outbox.Config{DrainTimeout: time.Millisecond, AbandonTimeout: 5 * waitTimeout, PublishTimeout: time.Hour, Publisher: targeted{
		func(ctx context.Context, _ []*consumer.Message) []error {
			<-ctx.Done()
			return []error{nil, ctx.Err()}
		}, brokers.Target{Concurrency: 1},
	}}))
	s.awaitRows(1, "outbox_leases")
	stop()
	require.Zero(t, s.Int(t, "select count(*) from %s.outbox_leases"))
	require.Zero(t, s.Int(t, "select count(*) from %s.failed_messages"))
	s.dispatch(outbox.Config{})
	require.Equal(t, []string{"interrupted"}, ids(s.published()))
}

// Guarantee: E3.
func TestUnsentEventsOfASlowCallStayAheadOfLaterOnes(t *testing.T) {
	simulate(t, func(t *testing.T, s *fixture) {
		s.write(lane("slow", "1", "2", "3")...)
		sendsOne := func(ctx context.Context, ms []*consumer.Message) []error {
			time.Sleep(time.Second)
			return append(s.Publish(ctx, ms[:1]), slices.Repeat([]error{brokers.ErrNotSent}, len(ms)-1)...)
		}
		s.dispatch(outbox.Config{Publisher: targeted{sendsOne, brokers.Target{Concurrency: 1}}})
		s.awaitRows(1, "outbox_leases")
		s.write(lane("slow", "4", "5")...)
		require.Equal(t, []string{"1", "2", "3", "4", "5"}, ids(s.published()))
	})
}

// The backlog exceeds the memory that a dispatcher allows for slow calls.
func TestLargeBacklogOfHangingTargetsDelaysNoOther(t *testing.T) {
	t.Parallel()
	for name, topicAndKey := range map[string]string{"many keys": "mod(n, 6), n", "long keys": "mod(n, 16) + n / 65 * 16, 'k'"} {
		t.Run(name, func(t *testing.T) {
			s := newFixture(t)
			s.MustExec(t, `insert into %s.outbox (shard, id, aggregatetype, aggregateid, type, payload)
select mod(n, 16), n, `+topicAndKey+`, '', repeat('x', 1 << 20)::bytea from generate_series(1, 80) n`)
			s.dispatch(outbox.Config{Workers: 1, PublishTimeout: time.Hour, Publisher: targeted{
				func(_ context.Context, ms []*consumer.Message) []error {
					if ms[0].Topic != "filler" {
						<-t.Context().Done()
					}
					return nil
				}, brokers.Target{Concurrency: 16},
			}})
			s.passOthers()
		})
	}
}
