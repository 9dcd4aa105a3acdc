// Package backoff computes retry delays.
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
	return d
}

// Between returns a uniformly random delay from low to high inclusive, so that workers that failed
// together do not retry together. It returns low if high is not greater.
func Between(low, high time.Duration) time.Duration {
	if high <= low {
		return low
	}
	return low + time.Duration(rand.Uint64N(uint64(high-low)+1))
}
