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

	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// Timeout is long enough for a busy machine. Only a failing test waits for it.
const Timeout = time.Minute

// limit is longer in a full run, whose tests wait for up to fifty times the work.
func limit() time.Duration { return testmain.Size(Timeout, 5*Timeout) }

// The delay between checks grows, so that a short wait is quick and a long wait is cheap.
const (
	minDelay = time.Millisecond
	maxDelay = 50 * time.Millisecond
)

// Until waits until done returns true, and fails the test after [Timeout], or five times that in
// a full run. what describes the state, for that failure.
func Until(t testing.TB, what string, done func() bool) {
	t.Helper()
	if !Within(limit(), done) {
		t.Fatalf("timed out after %v waiting for: %s", limit(), what)
	}
}

// Equal is like [Until], but waits until get returns want. A failure shows the last value.
func Equal[T any](t testing.TB, what string, want T, get func() T) {
	t.Helper()
	var got T
	Within(limit(), func() bool {
		got = get()
		return assert.ObjectsAreEqual(want, got)
	})
	require.Equal(t, want, got, "timed out after %v waiting for: %s", limit(), what)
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
