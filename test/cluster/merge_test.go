package cluster

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/workers"
)

// Guarantee: B10.
func TestMergedQueuesWithThreeReplicas(t *testing.T) {
	t.Parallel()
	url := servers.RequireShared(t, "AMQP_URL")
	joined := make(chan struct{})
	s := newService(t, url, func(ctx context.Context, _ *consumer.Message) error {
		select {
		case <-joined:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	t.Cleanup(func() { s.deleteTopology(url) })

	// Two replicas join while the first holds messages of every queue.
	stopFirst := s.startReplica(url, documentedQueues)
	s.writeRounds(2)
	s.awaitCount(0, "select count(*) from %s.outbox")
	s.startReplica(url, documentedQueues)
	s.startReplica(url, documentedQueues)
	s.writeRounds(1)
	s.awaitLag(3, 3*accounts)
	close(joined)
	s.expectSpread(3)
	require.Zero(t, s.db.Int(t, "select count(*) from %s.effects where redelivered"), "joining must use no delivery")

	// A deployment replaces the first.
	s.writeRounds(2)
	s.startReplica(url, documentedQueues)
	s.writeRounds(2)
	stopFirst()
	s.expectSpread(3)
	s.audit()
}

// This test follows the manual's procedure, while the first messages of ten accounts are set aside.
//
// Guarantee: B10.
func TestMergedQueuesChangeTheirNumber(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	url := servers.RequireShared(t, "AMQP_URL")
	const blocked = 10
	var repaired atomic.Bool
	s := newService(t, url, func(_ context.Context, m *consumer.Message) error {
		isFirstOfTen := len(m.Key) == len("account-0") && strings.HasSuffix(m.ID, "/1")
		if isFirstOfTen && !repaired.Load() {
			return consumer.Permanent(errors.New("the account is missing"))
		}
		return nil
	})
	t.Cleanup(func() { s.deleteTopology(url) })
	control, err := workers.New(s.db.Pool, workers.Config{Schema: s.db.Schema})
	require.NoError(t, err)
	stopOld := s.startReplica(url, 3)
	s.writeRounds(1)
	s.awaitCount(0, "select count(*) from %s.outbox")

	publishers := workers.Destination("")
	require.NoError(t, control.Pause(ctx, publishers, "more queues"))
	_, err = control.Wait(ctx, publishers)
	require.NoError(t, err)
	s.write(1) // most of these copies will reach another queue than their originals
	s.writeRounds(1)
	s.awaitCount(accounts, "select (select count(*) from %s.effects) + (select count(*) from %s.failed_messages)")
	s.startReplica(url, 4)
	stopOld()
	require.NoError(t, control.Resume(ctx, publishers, ""))

	s.awaitCount(blocked, "select count(*) from %s.failed_messages where reason = 'behind'")
	repaired.Store(true)
	store, err := failures.New(s.db.Pool, failures.Config{Schema: s.db.Schema})
	require.NoError(t, err)
	_, err = store.RetryAll(ctx, failures.Filter{Subscriber: s.name}, failures.RetryOptions{})
	require.NoError(t, err)
	s.audit()
}
