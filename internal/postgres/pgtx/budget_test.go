package pgtx_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// take acquires a connection for part.
func take(t *testing.T, budget *pgtx.Budget, part pgtx.Part) (release func()) {
	t.Helper()
	conn, slot, err := budget.Acquire(within(t, 20*time.Second), part)
	require.NoError(t, err)
	release = func() { conn.Release(); slot.Release() }
	t.Cleanup(release)
	return release
}

// requireRefused waits for long enough that an overflow connection would have been offered.
func requireRefused(t *testing.T, budget *pgtx.Budget, part pgtx.Part) {
	t.Helper()
	conn, slot, err := budget.Acquire(within(t, 400*time.Millisecond), part)
	if err == nil {
		conn.Release()
		slot.Release()
	}
	require.ErrorIs(t, err, pgtx.ErrPoolExhausted)
}

func TestBudgetKeepsSlotsForIdleParts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ parts, most int }{{1, 7}, {3, 5}, {50, 7 - pgtx.MaxReserved}} {
		t.Run(fmt.Sprint(c.parts, " parts"), func(t *testing.T) {
			t.Parallel()
			budget := pgtx.BudgetOf(newPool(t, 8, nil))
			budget.Expect(pgtx.Consumer, c.parts)
			require.Equal(t, c.most, budget.MaxPerPart())
			greedy := pgtx.Part{Name: "greedy"}
			for range c.most {
				take(t, budget, greedy)
			}
			requireRefused(t, budget, greedy)
			for i := range 7 - c.most {
				take(t, budget, pgtx.Part{Name: fmt.Sprint(i)})
			}
		})
	}
}

func TestBusyConsumerLeavesHalfWhileTheProgramQueries(t *testing.T) {
	t.Parallel()
	pool := newPool(t, 10, nil)
	budget := pgtx.BudgetOf(pool)
	budget.Expect(pgtx.Consumer, 2)
	budget.LeaveHalf()
	busy := pgtx.Part{Kind: pgtx.Consumer, Name: "busy"}
	own, err := pool.Acquire(t.Context())
	require.NoError(t, err)
	defer own.Release()
	for range 5 {
		take(t, budget, busy)
	}
	requireRefused(t, budget, busy)
	take(t, budget, pgtx.Part{Kind: pgtx.Consumer, Name: "idle"})

	own.Release()
	take(t, budget, busy)
}

func TestFreeSlotGoesToThePartThatHoldsTheFewest(t *testing.T) {
	t.Parallel()
	budget := pgtx.BudgetOf(newPool(t, 3, nil))
	budget.Expect(pgtx.Consumer, 1) // rules out the overflow connection
	busy := pgtx.Part{Name: "busy"}
	take(t, budget, busy)
	release := take(t, budget, busy)

	served := make(chan string, 2)
	wait := func(part pgtx.Part) {
		conn, slot, err := budget.Acquire(t.Context(), part)
		if err == nil {
			served <- part.Name
			conn.Release()
			slot.Release()
		}
	}
	for i, part := range []pgtx.Part{busy, {Name: "late"}} {
		go wait(part)
		require.Eventually(t, func() bool { return budget.Waiting() == i+1 }, time.Minute, time.Millisecond)
	}
	release()
	require.Equal(t, "late", <-served)
	require.Equal(t, "busy", <-served)
}

func TestBudgetKeepsTheOverflowForRoutes(t *testing.T) {
	t.Parallel()
	budget := pgtx.BudgetOf(newPool(t, 2, nil))
	budget.Expect(pgtx.Consumer, 3)
	take(t, budget, pgtx.Part{Name: "caller"})
	requireRefused(t, budget, pgtx.Part{Name: "another consumer"})
	take(t, budget, pgtx.Part{Name: "called", Kind: pgtx.Route})
}

func TestExtensionLeavesHalfOfThePoolFree(t *testing.T) {
	t.Parallel()
	pool := newPool(t, 4, nil)
	budget := extended(t, pool, 4)
	budget.Expect(pgtx.Consumer, 1)
	budget.Expect(pgtx.Route, 1)
	route := pgtx.Part{Name: "pay", Kind: pgtx.Route}
	for range 4 {
		take(t, budget, route)
	}
	require.EqualValues(t, 2, pool.Stat().AcquiredConns())
	requireRefused(t, budget, route)
	for range 3 {
		take(t, budget, pgtx.Part{Name: "billing"})
	}
}

func TestBudgetDoesWithoutARejectedExtension(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	pool := newPool(t, 4, func(context.Context, *pgx.Conn) error {
		if full.Load() {
			return errors.New("too many connections")
		}
		return nil
	})
	fill(t, pool)()
	full.Store(true)
	budget := extended(t, pool, 4)
	for range 3 {
		take(t, budget, pgtx.Part{})
	}
}

func TestCallersShareOneSpareConnection(t *testing.T) {
	t.Parallel()
	pool := newPool(t, 1, nil)
	hold(t, pool)
	budget := pgtx.BudgetOf(pool)
	require.NoError(t, budget.WithSpareConn(t.Context(), func(*pgxpool.Conn) error {
		err := budget.WithSpareConn(within(t, time.Second), func(*pgxpool.Conn) error { return nil })
		require.ErrorIs(t, err, pgtx.ErrPoolExhausted)
		return nil
	}))
}
