package pgtx_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// limitedServer rejects connections beyond its limit, and counts them.
type limitedServer struct{ limit, open, rejected atomic.Int32 }

func (s *limitedServer) admit(context.Context, *pgx.Conn) error {
	if s.open.Add(1) <= s.limit.Load() {
		return nil
	}
	s.open.Add(-1)
	s.rejected.Add(1)
	return &pgconn.PgError{Code: pgerr.TooManyConnections, Message: "too many connections"}
}

func limitedPool(t *testing.T, limit int32) (*limitedServer, *pgxpool.Pool) {
	server := new(limitedServer)
	server.limit.Store(limit)
	return server, newPool(t, 10, server.admit)
}

// openIdle leaves n idle connections in pool.
func openIdle(t *testing.T, pool *pgxpool.Pool, n int) {
	t.Helper()
	var conns []*pgxpool.Conn
	for range n {
		conn, err := pool.Acquire(within(t, 20*time.Second))
		require.NoError(t, err)
		t.Cleanup(conn.Release)
		conns = append(conns, conn)
	}
	for _, conn := range conns {
		conn.Release()
	}
}

// The main pool connects first, as in an app, because the extension could otherwise get both connections.
// For that case, see TestRequestWaitsForRoomIfOnlyTheExtensionIsConnected.
func TestRequestsTakeTurnsAtTheLimitOfTheServer(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]struct{ main, extension int }{
		"both connections in the main pool": {main: 2},
		"one connection in each pool":       {main: 1, extension: 1},
		"the pools race for the second one": {main: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, pool := limitedPool(t, 2)
			budget := extended(t, pool, 4, billing, pay)
			openIdle(t, pool, open.main)
			openIdle(t, budget.ExtensionPool(), open.extension)
			assertClientsTakeTurns(t, budget)
		})
	}
}

// assertClientsTakeTurns runs clients that send their next request at once, so a connection is never idle for
// long. They only stop when every one of them has been served often enough.
func assertClientsTakeTurns(t *testing.T, budget *pgtx.Budget) {
	const clients, turns = 8, 5
	ctx := within(t, time.Minute)
	var satisfied atomic.Int32
	var all sync.WaitGroup
	for range clients {
		all.Go(func() {
			for turn := 1; satisfied.Load() < clients && !t.Failed(); turn++ {
				conn, slot, err := budget.Acquire(ctx, pay)
				if !assert.NoError(t, err) {
					return
				}
				_, err = conn.Exec(ctx, "select pg_sleep(0.02)")
				assert.NoError(t, err)
				conn.Release()
				slot.Release()
				if turn == turns {
					satisfied.Add(1)
				}
			}
		})
	}
	all.Wait()
}

// A request that waits would take each connection as soon as it is free, and so before any other user of the pool.
func TestWaitingRequestsLeaveAConnectionAtTheLimitOfTheServer(t *testing.T) {
	t.Parallel()
	_, pool := limitedPool(t, 2)
	budget := pgtx.BudgetOf(pool)
	take(t, budget, pay)
	// Requests try the whole pool again after a second, so a slow machine may need several rounds.
	for round := 1; !leavesConnection(t, budget); round++ {
		require.Less(t, round, 10, "requests have taken all connections")
	}
}

// leavesConnection reports whether a consumer gets the connection that a request releases while another waits.
func leavesConnection(t *testing.T, budget *pgtx.Budget) bool {
	conn, slot, err := budget.Acquire(within(t, 20*time.Second), pay)
	require.NoError(t, err)
	var request sync.WaitGroup
	defer request.Wait()
	ctx, end := context.WithCancel(t.Context())
	defer end()
	request.Go(func() {
		if conn, slot, err := budget.Acquire(ctx, pay); err == nil {
			<-ctx.Done()
			conn.Release()
			slot.Release()
		}
	})
	assert.Eventually(t, func() bool { return budget.Waiting() == 1 }, 20*time.Second, time.Millisecond)
	conn.Release()
	slot.Release()
	if budget.Waiting() == 0 {
		return false
	}
	conn, slot, err = budget.Acquire(ctx, billing)
	if err != nil {
		return false
	}
	conn.Release()
	slot.Release()
	return true
}

func TestTimeoutAtTheLimitOfTheServerNamesThatLimit(t *testing.T) {
	t.Parallel()
	_, pool := limitedPool(t, 1)
	budget := pgtx.BudgetOf(pool)
	take(t, budget, pay)
	_, _, err := budget.Acquire(within(t, 20*time.Second), billing)
	require.Equal(t, pgerr.TooManyConnections, pgerr.Code(err))
	require.NotErrorIs(t, err, context.DeadlineExceeded, "a consumer lowers its concurrency instead of waiting")

	waiting, timeOut := context.WithCancel(t.Context())
	defer timeOut()
	ended := make(chan error, 1)
	go func() {
		_, _, err := budget.Acquire(waiting, pay)
		ended <- err
	}()
	require.Eventually(t, func() bool { return budget.Waiting() == 1 }, 20*time.Second, time.Millisecond)
	timeOut()
	err = <-ended
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, pgerr.TooManyConnections, pgerr.Code(err))
}

func TestRequestConnectsOnceTheServerHasRoom(t *testing.T) {
	t.Parallel()
	server, pool := limitedPool(t, 0)
	var otherReplica sync.WaitGroup
	defer otherReplica.Wait()
	otherReplica.Go(func() {
		assert.Eventually(t, func() bool { return server.rejected.Load() > 0 }, 20*time.Second, time.Millisecond)
		server.limit.Store(1)
	})
	take(t, pgtx.BudgetOf(pool), pay)
}

// This is a known limit: the request does not use the idle connections of the extension.
func TestRequestWaitsForRoomIfOnlyTheExtensionIsConnected(t *testing.T) {
	t.Parallel()
	server, pool := limitedPool(t, 2)
	budget := extended(t, pool, 4, billing, pay)
	openIdle(t, budget.ExtensionPool(), 2)
	var otherReplica sync.WaitGroup
	defer otherReplica.Wait()
	otherReplica.Go(func() {
		assert.Eventually(t, func() bool { return budget.Waiting() == 1 }, 20*time.Second, time.Millisecond)
		server.limit.Store(3)
	})
	take(t, budget, pay)
	require.EqualValues(t, 1, pool.Stat().AcquiredConns())
}
