//go:build unix && cluster

package cluster

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

const (
	// handlerTime makes the replicas slower than their publishers.
	handlerTime = 50 * time.Millisecond
	// mergedBacklog exceeds the prefetch of all queues, so that later messages could overtake returned ones.
	mergedBacklog = documentedQueues * 300
)

// Each replica prefers another node, so a node's failure moves some queues, and only changes the leader of others.
//
// Guarantee: B4, B10.
func TestMergedQueuesOnACluster(t *testing.T) {
	ctx := t.Context()
	c, err := servers.StartRabbitMQCluster(ctx, t.TempDir())
	servers.Require(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	var urls []string
	for _, node := range c.Nodes {
		urls = append(urls, node.URL())
	}
	s := newService(t, urls[0], func(ctx context.Context, _ *consumer.Message) error {
		syncutil.Sleep(ctx, handlerTime)
		return nil
	})
	if !s.spreads {
		t.Skip("needs RabbitMQ 4: run make test-versions VERSIONS=rabbitmq-4.2")
	}
	for i := range urls {
		s.startReplica(strings.Join(slices.Concat(urls[i:], urls[:i]), ","), documentedQueues)
	}
	s.expectSpread(3)
	s.writeRounds(mergedBacklog / accounts)
	s.awaitCount(0, "select count(*) from %s.outbox")
	stopWriter := background(t, s.keepBacklog)
	defer stopWriter()

	require.NoError(t, c.Nodes[0].Kill(ctx)) // the leader of every queue
	s.expectProgress("leader killed")
	require.NoError(t, c.Nodes[0].Start(ctx))
	require.NoError(t, c.Nodes[1].Stop(ctx))
	s.expectProgress("second node stopped")
	require.NoError(t, c.Nodes[1].Start(ctx))
	require.NoError(t, c.Nodes[2].Kill(ctx))
	s.expectProgress("third node killed")
	require.NoError(t, c.Nodes[2].Start(ctx))

	stopWriter()
	s.expectSpread(3)
	s.awaitLag(3, 0)
	s.audit()
}

// keepBacklog writes a round whenever fewer than mergedBacklog events wait, until ctx is canceled.
func (s *service) keepBacklog(ctx context.Context) error {
	for syncutil.Sleep(ctx, 100*time.Millisecond) {
		var effects int64
		if err := s.db.QueryRow(s.t.Context(), s.db.SQL("select count(*) from %s.effects")).Scan(&effects); err != nil {
			return err
		}
		if s.rounds.Load()*accounts-effects < mergedBacklog {
			s.writeRounds(1)
		}
	}
	return nil
}

// expectProgress waits until an event that is not written yet has taken effect for every account.
func (s *service) expectProgress(event string) {
	s.t.Helper()
	start := time.Now()
	s.awaitRound(s.rounds.Load() + 1)
	s.t.Logf("%s: every key has passed its backlog after %v", event, time.Since(start).Round(time.Millisecond))
}
