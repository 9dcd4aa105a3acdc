package recovery_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/ackafter/ackafter/internal/retry/recovery"
)

func stored(id, reason, text string, attempts int) recovery.Stored {
	return recovery.Stored{ID: id, Reason: reason, Error: text, Attempts: attempts}
}

// The texts are written out, because they are what releases have stored.
func TestStoredRowsKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	const (
		generated = "unidentified:orders/0@7"
		found     = "a corrected Config.MessageID finds the ID of this message"
	)
	for _, c := range []struct {
		row      recovery.Stored
		wait     recovery.Wait
		identity recovery.Identity
		cause    string
	}{
		{stored("m1", "waiting", "no order", 0), recovery.Postponed, recovery.NothingMissing, "no order"},
		{stored("m1", "waiting", "waiting for a dependency: down", 2), recovery.Dependency, recovery.NothingMissing, "down"},
		{stored("m1", "waiting", "postponed, and now waiting for a dependency: down", 0), recovery.PostponedDependency, recovery.NothingMissing, "down"},
		{stored("m1", "waiting", "consumer.TooEarly: no order", 0), recovery.Early, recovery.NothingMissing, "no order"},
		{stored("m1", "failed", "consumer.TooEarly: no order", 0), recovery.NoWait, recovery.NothingMissing, "consumer.TooEarly: no order"},
		{stored("restored", "failed", "waiting for a dependency: down", 0), recovery.Dependency, recovery.NothingMissing, "down"},
		{stored("m1", "failed", "waiting for a dependency: down", 3), recovery.NoWait, recovery.NothingMissing, "waiting for a dependency: down"},
		{stored("m1", "failed", "500; "+found, 3), recovery.NoWait, recovery.NothingMissing, "500; " + found},
		{stored(generated, "failed", "500; "+found, 3), recovery.NoWait, recovery.IDFound, "500"},
		{stored(generated, "unidentified", found, 0), recovery.NoWait, recovery.IDFound, found},
		{stored(generated, "unidentified", "message has no usable id: it is empty", 0), recovery.NoWait, recovery.IDMissing, ""},
		{stored(generated, "unidentified", "in Config.MessageID or Config.Hash: panic", 0), recovery.NoWait, recovery.IDMissing, ""},
		{stored(generated, "unidentified", "in Config.Key: panic: message has no usable id", 0), recovery.NoWait, recovery.NothingMissing, ""},
	} {
		assert.Equal(t, c.wait, c.row.Wait(), c.row)
		assert.Equal(t, c.identity, c.row.Identity(), c.row)
		if c.cause != "" {
			assert.Equal(t, c.cause, c.row.Cause(), c.row)
		}
	}
}

func FuzzNoErrorTextPassesForAMarker(f *testing.F) {
	for _, text := range []string{"", "no order", recovery.EarlyPrefix, recovery.DependencyPrefix, recovery.PostponedDependencyPrefix + "x", recovery.MarkIDFound("x")} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, wait := range []recovery.Wait{recovery.NoWait, recovery.Postponed, recovery.Dependency, recovery.PostponedDependency, recovery.Early} {
			row := recovery.Stored{ID: recovery.GeneratedIDPrefix + "1", Reason: "waiting", Attempts: 1}
			if wait == recovery.NoWait {
				row.Reason = "failed"
			}
			row.Error = wait.Mark(recovery.Cause(row.Reason, text))
			assert.Equal(t, wait, row.Wait())
			assert.NotEqual(t, recovery.IDFound, row.Identity())
			assert.Contains(t, row.Cause(), text)

			row.Error = recovery.MarkIDFound(row.Error)
			assert.Equal(t, wait, row.Wait())
			assert.Equal(t, recovery.IDFound, row.Identity())
			assert.Equal(t, !wait.IsDependency(), row.FailedWith(text))
			assert.False(t, text != "" && row.FailedWith(""), "a part of the text is another error")
		}
	})
}
