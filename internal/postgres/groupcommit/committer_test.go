package groupcommit

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// These are the defaults of a webhook endpoint with a pool of ten, and a distant database.
const (
	writers   = 7
	timeout   = 8 * time.Second
	roundTrip = 40 * time.Millisecond
)

var errWrite = errors.New("the write has failed")

// behavior returns the duration and the outcome of a write that begins at the given time. Final means a commit.
type behavior func(at time.Duration, items []int) (time.Duration, Outcome)

// simulation is a committer of numbers, and a record of its work.
type simulation struct {
	*Committer[int]
	behave behavior
	began  time.Time

	record    sync.Mutex
	failures  int // of writes
	committed [][]int
	errs      map[int]error
	slowest   time.Duration // among the calls that succeeded
}

// simulate commits the numbers below n, one per interval, in simulated time. It checks what must hold in every incident.
func simulate(t *testing.T, writers, n int, interval time.Duration, behave behavior) *simulation {
	s := &simulation{behave: behave, errs: map[int]error{}}
	synctest.Test(t, func(t *testing.T) {
		s.Committer = New(s.write, writers, timeout)
		s.began = time.Now()
		var callers sync.WaitGroup
		for item := range n {
			callers.Go(func() { s.call(t, item) })
			time.Sleep(interval)
		}
		callers.Wait()
		synctest.Sleep(stallTimeout)
		assert.Empty(t, s.schedule.waiting)
		assert.Empty(t, s.schedule.running)
		assert.Empty(t, s.schedule.delayed)
	})
	return s
}

func (s *simulation) call(t *testing.T, item int) {
	began := time.Now()
	err := s.Commit(t.Context(), item, 1)
	assert.LessOrEqual(t, time.Since(began), timeout)
	s.record.Lock()
	defer s.record.Unlock()
	if err != nil {
		s.errs[item] = err
		return
	}
	s.slowest = max(s.slowest, time.Since(began))
	hasItem := func(group []int) bool { return slices.Contains(group, item) }
	assert.True(t, slices.ContainsFunc(s.committed, hasItem), "%d is confirmed without a commit", item)
}

func (s *simulation) write(ctx context.Context, items []int) (Outcome, error) {
	s.record.Lock()
	duration, outcome := s.behave(time.Since(s.began), items)
	s.record.Unlock()
	if !syncutil.Sleep(ctx, duration) {
		return Transient, ctx.Err()
	}
	s.record.Lock()
	defer s.record.Unlock()
	if outcome != Final {
		s.failures++
		return outcome, errWrite
	}
	s.committed = append(s.committed, items)
	return Final, nil
}

func TestRandomFaultsConfirmOnlyCommits(t *testing.T) {
	t.Parallel()
	for seed := range uint64(15) {
		random := rand.New(rand.NewPCG(seed, 0))
		durations := []time.Duration{0, roundTrip, roundTrip, roundTrip, retryDelay, stallTimeout, timeout}
		outcomes := []Outcome{Final, Final, Final, Rejected, Transient, Outage}
		s := simulate(t, 1+random.IntN(writers), 200, retryDelay/2, func(time.Duration, []int) (time.Duration, Outcome) {
			return durations[random.IntN(len(durations))], outcomes[random.IntN(len(outcomes))]
		})
		items := slices.Concat(s.committed...)
		slices.Sort(items)
		require.Len(t, slices.Compact(items), len(items), "seed %d has committed an item twice", seed)
	}
}

func TestHangingGroupIsRetriedInTime(t *testing.T) {
	t.Parallel()
	s := simulate(t, 1, 5, time.Millisecond, func(at time.Duration, items []int) (time.Duration, Outcome) {
		if len(items) > 1 {
			return time.Hour, Final
		}
		return healthy(at, items)
	})
	assert.Empty(t, s.errs)
	assert.Greater(t, s.slowest, time.Second, "a group has hung")
}

func TestTimeoutReportsTheLastFailure(t *testing.T) {
	t.Parallel()
	s := simulate(t, 1, 3, time.Millisecond, func(at time.Duration, _ []int) (time.Duration, Outcome) {
		if at == 0 {
			return roundTrip, Outage
		}
		return time.Hour, Final
	})
	require.Equal(t, map[int]error{0: errWrite, 1: errWrite, 2: errWrite}, s.errs)
}

// On a busy machine, a leader may not run between getting its group and its deadline.
func TestLeaderThatTimesOutFreesItsWriter(t *testing.T) {
	t.Parallel()
	c := New(func(context.Context, []int) (Outcome, error) { return Final, nil }, 1, timeout)
	e := &entry[int]{deadline: time.Now().Add(time.Hour), lead: make(chan *group[int], 1)}
	c.add(e)
	require.Error(t, c.timeOut(e))
	require.Empty(t, c.schedule.running)
}

func TestCanceledCallerIsStillCommitted(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	c := New(func(ctx context.Context, _ []int) (Outcome, error) { return Final, ctx.Err() }, 1, time.Hour)
	require.NoError(t, c.Commit(ctx, 0, 1))
}

func TestPanicReachesOnlyTheLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const leader = 3
		c := New(func(_ context.Context, items []int) (Outcome, error) {
			time.Sleep(roundTrip)
			if slices.Contains(items, leader) {
				assert.Equal(t, []int{1, 2, leader}, items)
				panic("in a tracer")
			}
			return Final, nil
		}, 1, timeout)
		var callers sync.WaitGroup
		for item := range leader {
			callers.Go(func() { assert.NoError(t, c.Commit(t.Context(), item, 1)) })
			time.Sleep(time.Millisecond)
		}
		assert.Panics(t, func() { _ = c.Commit(t.Context(), leader, 1) })
		callers.Wait()
		assert.NoError(t, c.Commit(t.Context(), leader+1, 1))
	})
}
