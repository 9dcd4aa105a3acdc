package failures_test

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/failures"
)

// stored returns an expression for each row of failed_messages, in the order of handling.
func (b *fixture) stored(expression string) []string {
	b.t.Helper()
	rows, _ := b.Query(b.ctx, b.SQL("select "+expression+" from %s.failed_messages order by sequence"))
	values, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(b.t, err)
	return values
}

func TestBulkChangesSpareOtherSubscribersOfAMessage(t *testing.T) {
	b := newFixture(t, failures.Config{})
	b.setAside(subscriber, failure("1", forGood))
	b.setAside("other", failure("1", forGood))
	own := failures.Filter{Messages: []failures.Match{{Subscriber: subscriber, ID: "1"}}}
	b.requireMoved(1)(b.DiscardAll(b.ctx, own, "test"))
	require.NoError(t, b.Discard(b.ctx, "other", "1", "test"))
	b.requireMoved(1)(b.RestoreAll(b.ctx, own))
	require.Equal(t, []string{subscriber}, b.stored("subscriber_id"))
}

func TestDiscardAllSparesAMessageThatNoLongerMatches(t *testing.T) {
	b := newFixture(t, failures.Config{})
	b.setAside(subscriber, failure("same", forGood), failure("changed", forGood))
	b.seen.before = func(sql string) {
		if strings.Contains(sql, "delete from") {
			b.MustExec(t, "update %s.failed_messages set error = 'timeout' where message_id = 'changed'")
		}
	}
	b.requireMoved(1)(b.DiscardAll(b.ctx, failures.Filter{Pattern: "no"}, "test"))
	require.Equal(t, []string{"changed"}, b.stored("message_id"))
}

func TestRestoreAllKeepsTheOrderOfFailure(t *testing.T) {
	b := newFixture(t, failures.Config{})
	b.setAside(subscriber, failure("open", forGood), failure("pay", forGood), failure("close", forGood))
	b.requireMoved(3)(b.DiscardAll(b.ctx, failures.Filter{}, "test"))
	b.requireMoved(3)(b.RestoreAll(b.ctx, failures.Filter{}))
	require.Equal(t, []string{"open", "pay", "close"}, b.stored("message_id"))
}

func TestRestoreAllTakesTheLatestCopy(t *testing.T) {
	b := newFixture(t, failures.Config{})
	for _, text := range []string{"earlier", "latest"} {
		b.MustExec(t, "delete from %s.processed_messages")
		f := failure("1", forGood)
		f.Error = text
		b.setAside(subscriber, f)
		require.NoError(t, b.Discard(b.ctx, subscriber, "1", "test"))
	}
	b.restore("1")
	require.Equal(t, []string{"latest"}, b.stored("error"))
}
