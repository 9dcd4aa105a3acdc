package topology

import (
	"context"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// No feature may act on an unreplicated row, whether it wrote the row or found it later.
//
// Guarantee: D6.
func TestFeaturesWaitForSynchronousStandby(t *testing.T) {
	pgtest.URL(t)
	t.Parallel()
	server := pgtest.StartServer(t, servers.PostgreSQLConfig{
		Settings: map[string]string{"synchronous_standby_names": "*", "synchronous_commit": "local"},
	})
	db := pgtest.On(t, server.URL())
	require.NoError(t, newFeatures(t, db, db.Config(), time.Minute).charge("old")(t.Context()))
	pc := db.Config()
	pc.ConnConfig.RuntimeParams["synchronous_commit"], pc.ConnConfig.OnNotice = "on", inbox.OnNotice
	p := newFeatures(t, db, pc, time.Minute)

	assert.ErrorIs(t, p.withWaitsCancelled(t, p.charge("old")), consumer.ErrOutage, "Do that only reads a stored result")
	for _, attempt := range []string{"first", "repeated"} {
		assert.ErrorIs(t, p.withWaitsCancelled(t, p.request), idempotency.ErrUnavailable, "%s request", attempt)
		assert.EqualError(t, p.withWaitsCancelled(t, p.deliver), "status 503", "%s delivery", attempt)
		assert.ErrorIs(t, p.withWaitsCancelled(t, p.charge("new")), consumer.ErrOutage, "%s Do", attempt)
		assert.ErrorIs(t, p.withWaitsCancelled(t, p.refund("old")), consumer.ErrOutage, "%s Undo", attempt)
	}
	require.Equal(t, 1, db.Int(t, "select count(*) from %s.outbox, %s.webhook_deliveries"), "both are visible")
	testUnsafePool(t, db)
	runUntilCleanup(t, p.dispatcher)
	p.cancelWaitsUntil(t, func() bool { return p.dispatcher.Health().State == consumer.Paused || p.published.Load() > 0 })
	assert.Zero(t, p.published.Load(), "events")
	require.Zero(t, p.calls.Load()+p.refunds.Load(), "calls")

	startStandby(t, server.URL())
	for _, do := range []func(context.Context) error{p.request, p.deliver, p.charge("new"), p.refund("old")} {
		require.NoError(t, do(t.Context()))
		require.NoError(t, do(t.Context()))
	}
	p.awaitPublished(t, 1)
	require.EqualValues(t, 2, p.calls.Load()+p.refunds.Load())
}

// startStandby starts the cheapest synchronous standby there is: one that only stores the log.
func startStandby(t *testing.T, url string) {
	sibling, err := servers.Binary("pg_basebackup")
	servers.Require(t, err)
	path := filepath.Join(filepath.Dir(sibling), "pg_receivewal")
	cmd := exec.CommandContext(t.Context(), path, "--synchronous", "--no-loop", "--directory", t.TempDir(), "--dbname", url)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
}

// testUnsafePool uses a pool with no notice handler, asynchronous commits, and cancel requests on timeout.
func testUnsafePool(t *testing.T, db *pgtest.DB) {
	pc := db.Config()
	pc.ConnConfig.RuntimeParams["synchronous_commit"] = "off"
	cancelling(pc)
	p := newFeatures(t, db, pc, 200*time.Millisecond)
	assert.EqualError(t, p.deliver(t.Context()), "status 503", "careless delivery")
	assert.ErrorIs(t, p.charge("other")(t.Context()), consumer.ErrOutage, "careless Do")
	assert.Zero(t, p.calls.Load(), "careless calls")
}

func (p *features) withWaitsCancelled(t *testing.T, do func(context.Context) error) error {
	done := make(chan error, 1)
	go func() { done <- do(t.Context()) }()
	p.cancelWaitsUntil(t, func() bool { return len(done) > 0 })
	return <-done
}

func (p *features) cancelWaitsUntil(t *testing.T, done func() bool) {
	require.Eventually(t, func() bool {
		return p.Int(t, "select count(pg_cancel_backend(pid)) from pg_stat_activity where wait_event = 'SyncRep'") == 0 && done()
	}, waitTimeout, tick)
}
