package failures_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
)

// The bulk retry statement in docs/operating.md does not block other messages while a handler has
// one of them locked.
func TestDocumentedBulkRetryDoesNotBlockWorkers(t *testing.T) {
	guide, err := os.ReadFile("../docs/operating.md")
	require.NoError(t, err)
	_, sql, found := strings.Cut(string(guide), "-- retry all messages with one error\n")
	require.True(t, found)
	sql, _, _ = strings.Cut(sql, "```")

	b := newFixture(t, failures.Config{})
	sql = strings.ReplaceAll(strings.ReplaceAll(sql, "ackafter.", b.Schema+"."), "there is no account", "no")
	b.setAside(subscriber, failure("a", 0), failure("b", 0), failure("c", 0))
	b.MustExec(t, "update %s.failed_messages set next_attempt_at = now() - interval '1 hour' where message_id = 'c'")
	inHand, release := make(chan struct{}), make(chan struct{})
	done := make(chan error, 2)
	go func() {
		_, err := b.work(subscriber, func(*consumer.Message) error {
			close(inHand)
			<-release
			return nil
		})
		done <- err
	}()
	<-inHand
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, err := b.Exec(b.ctx, sql)
		done <- err
	}()
	select {
	case <-ended:
	case <-time.After(500 * time.Millisecond): // it waits for the handler
	}
	f, err := b.work(subscriber, func(*consumer.Message) error { return nil })
	close(release)
	require.NoError(t, err)
	require.NoError(t, <-done)
	require.NoError(t, <-done)
	require.NotNil(t, f, "two messages were due, and no worker could take one")
}
