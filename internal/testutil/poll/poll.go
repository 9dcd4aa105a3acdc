// Package poll waits in tests for a state that no channel announces.
//
// Conditions run in the calling goroutine, so they may use require and never outlive the test.
// In a testing/synctest bubble, delays and timeouts take simulated time.
package poll

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Timeout is long enough for a busy machine. Only a failing test waits for it.
const Timeout = time.Minute

// The delay between checks grows, so that a short wait is quick and a long wait is cheap.
const (
	minDelay = time.Millisecond
	maxDelay = 50 * time.Millisecond
)

// Until waits until done returns true, and fails the test after [Timeout].
// what describes the state, for that failure.
func Until(t testing.TB, what string, done func() bool) {
	t.Helper()
	if !Within(Timeout, done) {
		t.Fatalf("timed out after %v waiting for: %s", Timeout, what)
	}
}

// Equal is like [Until], but waits until get returns want. A failure shows the last value.
func Equal[T any](t testing.TB, what string, want T, get func() T) {
	t.Helper()
	var got T
	Within(Timeout, func() bool {
		got = get()
		return assert.ObjectsAreEqual(want, got)
	})
	require.Equal(t, want, got, "timed out after %v waiting for: %s", Timeout, what)
}

// Within reports whether done returns true within timeout. The last check starts after the
// timeout, so a process that was not scheduled for a while does not miss the state.
func Within(timeout time.Duration, done func() bool) bool {
	deadline := time.Now().Add(timeout)
	for delay := minDelay; ; delay = min(2*delay, maxDelay) {
		last := !time.Now().Before(deadline)
		if done() {
			return true
		}
		if last {
			return false
		}
		time.Sleep(delay)
	}
}
