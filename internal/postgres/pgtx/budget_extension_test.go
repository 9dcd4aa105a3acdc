package pgtx_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

var (
	billing = pgtx.Part{Name: "billing", Kind: pgtx.Consumer}
	events  = pgtx.Part{Name: "events", Kind: pgtx.Publisher}
	pay     = pgtx.Part{Name: "pay", Kind: pgtx.Route}
)

// extended returns the budget of pool as an app with the given parts sets it up.
func extended(t *testing.T, pool *pgxpool.Pool, slots int, parts ...pgtx.Part) *pgtx.Budget {
	budget := pgtx.BudgetOf(pool)
	closePool, err := budget.Extend(t.Context(), slots)
	require.NoError(t, err)
	t.Cleanup(closePool)
	for _, part := range parts {
		budget.Expect(part.Kind, 1)
	}
	return budget
}

// fill takes every free connection of pool, as the program's own queries can.
func fill(t *testing.T, pool *pgxpool.Pool) (release func()) {
	var conns []*pgxpool.Conn
	for pool.Stat().AcquiredConns() < pool.Stat().MaxConns() {
		conn, err := pool.Acquire(within(t, 20*time.Second))
		require.NoError(t, err)
		conns = append(conns, conn)
	}
	release = func() {
		for _, conn := range conns {
			conn.Release()
		}
	}
	t.Cleanup(release)
	return release
}

func requireStatementRuns(t *testing.T, pool *pgxpool.Pool) {
	t.Helper()
	ctx := within(t, 20*time.Second)
	require.NoError(t, pgtx.WithConn(ctx, pool, func(conn *pgxpool.Conn) error { return conn.Ping(ctx) }))
}

func TestBusyPartOfASmallPoolGetsHalfAndLeavesOneToEachOther(t *testing.T) {
	t.Parallel()
	for _, order := range [][]pgtx.Part{
		{billing, events, pay}, {billing, pay, events},
		{events, billing, pay}, {events, pay, billing},
		{pay, billing, events}, {pay, events, billing},
	} {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			t.Parallel()
			budget := extended(t, newPool(t, 4, nil), 0, order...)
			require.Equal(t, 2, budget.MaxPerPart())
			take(t, budget, order[0])
			for _, part := range order {
				take(t, budget, part)
			}
		})
	}
}

func TestOnlyRoutesThatExistHaveASlotReserved(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ pool, routes, most int }{{6, 1, 5}, {6, 2, 4}, {6, 30, 3}, {4, 30, 2}, {12, 30, 7}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			t.Parallel()
			budget := extended(t, newPool(t, int32(c.pool), nil), 0, pay)
			budget.AddRoute(pay.Name)
			for i := range c.routes - 1 {
				budget.AddRoute(fmt.Sprint(i))
			}
			for range c.most {
				take(t, budget, pay)
			}
			requireRefused(t, budget, pay)
			take(t, budget, pgtx.Part{Name: "0", Kind: pgtx.Route})
		})
	}
}

func TestLibraryWorksWhileThePoolIsFull(t *testing.T) {
	t.Parallel()
	pool := newPool(t, 4, nil)
	budget := extended(t, pool, 0, billing, events, pay)
	fill(t, pool)
	take(t, budget, events)
	requireRefused(t, budget, pay) // its handler could wait for the pool, and statements need the last connection
	requireStatementRuns(t, pool)
}

func TestIdlePartsKeepTheirSlotsInTheExtension(t *testing.T) {
	t.Parallel()
	pool := newPool(t, 6, nil)
	budget := extended(t, pool, 2, billing, pay)
	for range 6 {
		take(t, budget, pay)
	}
	fill(t, pool)
	take(t, budget, billing)
}

func TestPublisherLeavesAFullPool(t *testing.T) {
	t.Parallel()
	pool := newPool(t, 4, nil)
	budget := extended(t, pool, 0, events, events)
	fill(t, pool)
	release := take(t, budget, pgtx.Part{Name: "another", Kind: pgtx.Publisher})
	var releasing sync.WaitGroup
	defer releasing.Wait()
	releasing.Go(func() {
		assert.Eventually(t, func() bool { return budget.Used() == 1 }, time.Minute, time.Millisecond)
		release()
	})
	take(t, budget, events)
}

func TestExtensionOutlivesAnotherApp(t *testing.T) {
	t.Parallel()
	pool := newPool(t, 2, nil)
	closeFirst, err := pgtx.BudgetOf(pool).Extend(t.Context(), 3)
	require.NoError(t, err)
	budget := extended(t, pool, 0)
	require.Equal(t, 5, budget.Connections())
	closeFirst()
	require.Equal(t, 2, budget.Connections())
	fill(t, pool)
	requireStatementRuns(t, pool)
}

func TestRouteOfAnIdleAppStaysInThePool(t *testing.T) {
	t.Parallel()
	pool := newPool(t, 4, nil)
	take(t, extended(t, pool, 0, billing, billing, billing, pay), pay)
	require.EqualValues(t, 1, pool.Stat().AcquiredConns())
}

func TestIdleRoutesDoNotKeepABusyOneOutOfTheExtension(t *testing.T) {
	t.Parallel()
	pool := newPool(t, 6, nil)
	budget := extended(t, pool, pgtx.MaxReserved, pay)
	for i := range 10 {
		budget.AddRoute(fmt.Sprint(i))
	}
	fill(t, pool)
	for range pgtx.MaxReserved {
		take(t, budget, pay)
	}
}

func TestCallerKeepsItsPlaceInThePoolAfterARejection(t *testing.T) {
	t.Parallel()
	for name, acquire := range map[string]func(context.Context, *pgxpool.Pool) error{
		"a statement": func(ctx context.Context, pool *pgxpool.Pool) error {
			_, err := pgtx.Acquire(ctx, pool)
			return err
		},
		"a publisher": func(ctx context.Context, pool *pgxpool.Pool) error {
			_, _, err := pgtx.BudgetOf(pool).Acquire(ctx, events)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var connects atomic.Int32
			pool := newPool(t, 2, func(context.Context, *pgx.Conn) error {
				if connects.Add(1) > 2 {
					return errors.New("too many connections")
				}
				return nil
			})
			extended(t, pool, 0, events)
			fill(t, pool)
			require.ErrorIs(t, acquire(within(t, 2*time.Second), pool), context.DeadlineExceeded)
			require.LessOrEqual(t, int(connects.Load()), 3, "a caller that tries the extension again goes to the end of the pool's queue")
		})
	}
}

// A session pooler that is as large as the pool lets further connections wait, without an error.
func TestCallerReturnsToThePoolWhileAnExtraConnectionWaits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		slots int
		part  *pgtx.Part // nil for a statement
	}{
		"a statement":                 {0, nil},
		"a publisher":                 {0, &events},
		"a consumer in the extension": {4, &billing},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const size = 4
			var connects atomic.Int32
			queued := make(chan struct{})
			pool := newPool(t, size, func(ctx context.Context, _ *pgx.Conn) error {
				n := connects.Add(1)
				if n == size+1 {
					close(queued)
				}
				if n > size {
					<-ctx.Done()
				}
				return ctx.Err()
			})
			budget := extended(t, pool, c.slots, events, billing)
			release := fill(t, pool)
			var queries sync.WaitGroup
			defer queries.Wait()
			queries.Go(func() {
				assert.True(t, syncutil.ClosedWithin(queued, 20*time.Second))
				release()
			})
			if c.part == nil {
				requireStatementRuns(t, pool)
			} else {
				take(t, budget, *c.part)
			}
		})
	}
}

func TestWorkedExamplesOfThePolicy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ pool, extension, most, inPool int }{{10, 0, 7, 7}, {4, 0, 2, 2}, {10, 6, 13, 8}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			budget := extended(t, newPool(t, int32(c.pool), nil), c.extension, billing, events, pay)
			for range c.most {
				take(t, budget, billing)
			}
			requireRefused(t, budget, billing)
			require.Equal(t, c.inPool, budget.Used())
			take(t, budget, events)
			take(t, budget, pay)
		})
	}
}

func TestStatementsOpenTwoExtraConnections(t *testing.T) {
	t.Parallel()
	pool := newPool(t, 4, nil)
	budget := extended(t, pool, 8, billing)
	fill(t, pool)
	take(t, budget, billing) // its connection is not one of the two
	for range 2 {
		conn, err := pgtx.Acquire(within(t, 20*time.Second), pool)
		require.NoError(t, err)
		t.Cleanup(conn.Release)
	}
	conn, err := pgtx.Acquire(within(t, 500*time.Millisecond), pool)
	if err == nil {
		conn.Release()
	}
	require.Error(t, err)
}
