package e2e

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// Guarantee: I1.
func TestCommitReplyLostTakesEffectOnce(t *testing.T) {
	t.Parallel()
	fx, k := commitsCut(t, faultproxy.Reply, "COMMIT\x00")
	k.stop()
	require.Equal(t, cuts, fx.log.count(lineDuplicate), "claimed again after a commit that had succeeded")
}

func TestCommitRequestLostTakesEffectOnce(t *testing.T) {
	t.Parallel()
	fx, k := commitsCut(t, faultproxy.Request, "commit\x00")
	k.stop()
	require.Zero(t, fx.log.count(lineDuplicate), "the first commit never reached the server")
}

const cuts = 5

// commitsCut runs a worker whose connection is cut at one commit after the
// other.
func commitsCut(t *testing.T, d faultproxy.Direction, needle string) (*fixture, *worker) {
	fx := newFixture(t)
	proxy, through := faultproxy.InFrontOf(t, fx.databaseURL)
	p := fx.workerConfig()
	p.DatabaseURL = through
	p.Pool = func(c *pgxpool.Config) {
		c.ConnConfig.DefaultQueryExecMode = pgx.QueryExecModeExec // which sends the text of each commit
	}
	var runs atomic.Int32
	p.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		runs.Add(1)
		return fx.effect()(ctx, tx, m)
	})
	k := fx.start(p)
	fx.q.send("first")
	fx.requireSettled("first")
	poll.Until(t, "the answer to its commit has passed the proxy", func() bool { return k.held() == 0 })
	sent := []string{"first"}
	// The search for due retries commits too, so a cut counts only if a message was claimed again.
	claimedAgain := func() int { return int(runs.Load()) + fx.log.count(lineDuplicate) - len(sent) }
	for i := 0; claimedAgain() < cuts; i++ {
		require.Less(t, i, 4*cuts, "the cuts should make the worker claim its messages again")
		trap := proxy.CutBefore(d, needle)
		id := fmt.Sprint("cut", i)
		fx.q.send(id)
		sent = append(sent, id)
		await(t, "the cut", trap.Sprung())
		fx.requireSettled(sent...)
		poll.Until(t, "the message is acknowledged", func() bool {
			health := k.Health()
			return health.OK() && len(health.Streams) == 1 && health.Streams[0].Held == 0
		})
		fx.requireEffects(sent...)
	}
	fx.requireNoAttemptCounted()
	return fx, k
}
