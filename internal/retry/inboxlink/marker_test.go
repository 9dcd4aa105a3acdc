package inboxlink_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

func stored(id, reason, text string, attempts int) inboxlink.Stored {
	return inboxlink.Stored{ID: id, Reason: reason, Error: text, Attempts: attempts}
}

// The texts are written out, because they are what releases have stored.
func TestStoredRowsKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	const (
		generated = "unidentified:orders/0@7"
		found     = "a corrected Config.MessageID finds the ID of this message"
	)
	for _, c := range []struct {
		row      inboxlink.Stored
		wait     inboxlink.Wait
		identity inboxlink.Identity
		cause    string
	}{
		{stored("m1", "waiting", "no order", 0), inboxlink.Postponed, inboxlink.NothingMissing, "no order"},
		{stored("m1", "waiting", "waiting for a dependency: down", 2), inboxlink.Dependency, inboxlink.NothingMissing, "down"},
		{stored("m1", "waiting", "postponed, and now waiting for a dependency: down", 0), inboxlink.PostponedDependency, inboxlink.NothingMissing, "down"},
		{stored("m1", "waiting", "consumer.TooEarly: no order", 0), inboxlink.Early, inboxlink.NothingMissing, "no order"},
		{stored("m1", "failed", "consumer.TooEarly: no order", 0), inboxlink.NoWait, inboxlink.NothingMissing, "consumer.TooEarly: no order"},
		{stored("restored", "failed", "waiting for a dependency: down", 0), inboxlink.Dependency, inboxlink.NothingMissing, "down"},
		{stored("m1", "failed", "waiting for a dependency: down", 3), inboxlink.NoWait, inboxlink.NothingMissing, "waiting for a dependency: down"},
		{stored("m1", "failed", "500; "+found, 3), inboxlink.NoWait, inboxlink.NothingMissing, "500; " + found},
		{stored(generated, "failed", "500; "+found, 3), inboxlink.NoWait, inboxlink.IDFound, "500"},
		{stored(generated, "unidentified", found, 0), inboxlink.NoWait, inboxlink.IDFound, found},
		{stored(generated, "unidentified", "message has no usable id: it is empty", 0), inboxlink.NoWait, inboxlink.IDMissing, ""},
		{stored(generated, "unidentified", "in Config.MessageID or Config.Hash: panic", 0), inboxlink.NoWait, inboxlink.IDMissing, ""},
		{stored(generated, "unidentified", "in Config.Key: panic: message has no usable id", 0), inboxlink.NoWait, inboxlink.NothingMissing, ""},
	} {
		assert.Equal(t, c.wait, c.row.Wait(), c.row)
		assert.Equal(t, c.identity, c.row.Identity(), c.row)
		if c.cause != "" {
			assert.Equal(t, c.cause, c.row.Cause(), c.row)
		}
	}
}

func FuzzNoErrorTextPassesForAMarker(f *testing.F) {
	for _, text := range []string{"", "no order", inboxlink.EarlyPrefix, inboxlink.DependencyPrefix, inboxlink.PostponedDependencyPrefix + "x", inboxlink.MarkIDFound("x")} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, wait := range []inboxlink.Wait{inboxlink.NoWait, inboxlink.Postponed, inboxlink.Dependency, inboxlink.PostponedDependency, inboxlink.Early} {
			row := inboxlink.Stored{ID: inboxlink.GeneratedIDPrefix + "1", Reason: "waiting", Attempts: 1}
			if wait == inboxlink.NoWait {
				row.Reason = "failed"
			}
			row.Error = wait.Mark(inboxlink.Cause(row.Reason, text))
			assert.Equal(t, wait, row.Wait())
			assert.NotEqual(t, inboxlink.IDFound, row.Identity())
			assert.Contains(t, row.Cause(), text)

			row.Error = inboxlink.MarkIDFound(row.Error)
			assert.Equal(t, wait, row.Wait())
			assert.Equal(t, inboxlink.IDFound, row.Identity())
			assert.Equal(t, !wait.IsDependency(), row.FailedWith(text))
			assert.False(t, text != "" && row.FailedWith(""), "a part of the text is another error")
		}
	})
}
