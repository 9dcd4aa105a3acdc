// Package backoff computes retry delays. It holds no state: callers count their failures, or let
// brokers.Waits do so.
package backoff

import (
	"math/rand/v2"
	"time"
)

// Exponential returns the delay after the given number of consecutive failures: first after one
// failure, then doubling up to limit.
func Exponential(first, limit time.Duration, failures int) time.Duration {
	d := first
	for range failures - 1 {
		if d >= limit/2 {
			return limit
		}
		d *= 2
	}
	return min(d, limit)
}

// Jittered returns a random delay between half and all of [Exponential].
func Jittered(first, limit time.Duration, failures int) time.Duration {
	d := Exponential(first, limit, failures)
	return Between(d-d/2, d)
}

// Between returns a uniformly random delay from low to high inclusive, so that workers that failed
// together do not retry together. It returns low if high is not greater.
func Between(low, high time.Duration) time.Duration {
	if high <= low {
		return low
	}
	return low + time.Duration(rand.Uint64N(uint64(high-low)+1))
}
