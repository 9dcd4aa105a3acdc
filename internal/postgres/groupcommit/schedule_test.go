package groupcommit

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// busy is the interval of 200 items a second.
const busy = 5 * time.Millisecond

func healthy(_ time.Duration, items []int) (time.Duration, Outcome) {
	return roundTrip + time.Duration(len(items))*200*time.Microsecond, Final
}

// failUntil fails every write before the given time.
func failUntil(outcome Outcome, until time.Duration, then behavior) behavior {
	return func(at time.Duration, items []int) (time.Duration, Outcome) {
		if at < until {
			return time.Millisecond, outcome
		}
		return then(at, items)
	}
}

// slow is a server on which a group saves no time.
func slow(perItem time.Duration) behavior {
	return func(_ time.Duration, items []int) (time.Duration, Outcome) {
		return time.Duration(len(items)) * perItem, Final
	}
}

func TestFreeWriterStartsAtOnce(t *testing.T) {
	t.Parallel()
	s := simulate(t, writers, writers, time.Millisecond, slow(roundTrip))
	assert.Len(t, s.committed, writers)
	assert.Equal(t, roundTrip, s.slowest)
}

func TestGroupsAreLimitedInItemsAndBytes(t *testing.T) {
	t.Parallel()
	now := time.Now()
	s := newSchedule[int](1, timeout)
	for _, size := range append(slices.Repeat([]int{1}, 1+maxGroupSize+2), 2*maxGroupBytes, maxGroupBytes-1, 1, 1) {
		s.add(&entry[int]{size: size, deadline: now.Add(timeout)})
	}
	var lengths []int
	for len(s.waiting) > 0 {
		started := s.start(now)
		require.Len(t, started, 1)
		lengths = append(lengths, len(s.finish(started[0], Final, nil, now)))
	}
	assert.Equal(t, []int{1, maxGroupSize, 2, 1, 2, 1}, lengths)
}

func TestOutageIsProbedAndThenDrainedInOrder(t *testing.T) {
	t.Parallel()
	const length = 5 * time.Second
	s := simulate(t, writers, 1000, busy, failUntil(Outage, length, healthy))
	assert.Empty(t, s.errs)
	assert.Equal(t, int(length/retryDelay), s.failures)
	assert.True(t, slices.IsSorted(slices.Concat(s.committed...)))
	assert.Less(t, len(s.committed), 15)
}

func TestStallIsDrainedInOrder(t *testing.T) {
	t.Parallel()
	const from, until = time.Second, 4 * time.Second
	s := simulate(t, writers, 400, 2*busy, func(at time.Duration, items []int) (time.Duration, Outcome) {
		if at >= from && at < until {
			return until - at + time.Duration(items[0]), Final
		}
		return healthy(at, items)
	})
	assert.Empty(t, s.errs)
	assert.True(t, slices.IsSorted(slices.Concat(s.committed...)))
}

func TestOrderGivesWayIfOneWriterCannotCatchUp(t *testing.T) {
	t.Parallel()
	s := simulate(t, writers, 1000, 20*time.Millisecond, failUntil(Outage, 4*time.Second, slow(50*time.Millisecond)))
	assert.Empty(t, s.errs)
}

func TestHangingProbeFailsOnlyItself(t *testing.T) {
	t.Parallel()
	s := simulate(t, writers, 100, busy, failUntil(Outage, 6*time.Second, func(at time.Duration, items []int) (time.Duration, Outcome) {
		if items[0] == 0 {
			return time.Hour, Final
		}
		return healthy(at, items)
	}))
	assert.Len(t, s.errs, 1)
}

func TestOverloadDoesNotReduceThroughput(t *testing.T) {
	t.Parallel()
	const length = 30 * time.Second
	for _, perItem := range []time.Duration{200 * time.Millisecond, 1200 * time.Millisecond} {
		capacity := writers * int(length/perItem)
		n := 4 * capacity
		s := simulate(t, writers, n, length/time.Duration(n), slow(perItem))
		assert.GreaterOrEqual(t, n-len(s.errs), capacity, "with %v per item", perItem)
	}
}

func TestFailingItemHardlyDelaysOthers(t *testing.T) {
	t.Parallel()
	const offender = 50
	for _, outcome := range []Outcome{Rejected, Transient} {
		s := simulate(t, 1, 400, busy, func(at time.Duration, items []int) (time.Duration, Outcome) {
			if slices.Contains(items, offender) {
				return roundTrip, outcome
			}
			return healthy(at, items)
		})
		assert.Equal(t, map[int]error{offender: errWrite}, s.errs)
		assert.Less(t, s.slowest, time.Second)
		assert.LessOrEqual(t, s.failures, int(timeout/retryDelay))
	}
}

func TestManyFailingItemsLeaveTheWritersToOthers(t *testing.T) {
	t.Parallel()
	s := simulate(t, 3, 400, 4*busy, func(at time.Duration, items []int) (time.Duration, Outcome) {
		if slices.ContainsFunc(items, func(item int) bool { return item%10 == 0 }) {
			return roundTrip, Transient
		}
		return healthy(at, items)
	})
	assert.Len(t, s.errs, 40)
	assert.Less(t, s.slowest, retryDelay)
}

// Each failure looks as if its item had caused it, as on a full disk.
func TestUnrecognizedOutageLosesOnlyItemsThatTimeOut(t *testing.T) {
	t.Parallel()
	const interval = 4 * busy
	for _, length := range []time.Duration{5 * time.Second, 12 * time.Second} {
		n := int(length / interval)
		s := simulate(t, writers, n, interval, failUntil(Transient, length, healthy))
		assert.LessOrEqual(t, len(s.errs), int(max(length+time.Second-timeout, 0)/interval))
		assert.LessOrEqual(t, s.failures, 2*n+int(length/retryDelay))
		assert.Less(t, len(s.committed), 20)
	}
}
