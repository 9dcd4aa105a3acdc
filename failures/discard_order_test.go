package failures_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/failures"
)

// setAsideWithKey stores messages in the order of ids.
func (b *fixture) setAsideWithKey(key string, ids ...string) {
	for _, id := range ids {
		f := failure(id, forGood)
		f.Message.Key = []byte(key)
		b.setAside(subscriber, f)
	}
}

func (b *fixture) orderOf(key string) (ids string) {
	sql := b.SQL("select string_agg(message_id, ' ' order by sequence) from %s.failed_messages where message_key = $1")
	require.NoError(b.t, b.QueryRow(b.ctx, sql, []byte(key)).Scan(&ids))
	return ids
}

func TestRestoreKeepsTheOrderOfEachKey(t *testing.T) {
	b := newFixture(t, failures.Config{})
	const keys = 40
	idsOf := func(key int) string { return fmt.Sprintf("placed-%d paid-%[1]d shipped-%[1]d", key) }
	for key := range keys {
		b.setAsideWithKey(fmt.Sprint(key), strings.Fields(idsOf(key))...)
	}
	b.MustExec(t, "update %s.failed_messages set failed_at = now() - sequence * interval '1 s'") // as after retries
	require.NoError(t, b.Discard(b.ctx, subscriber, "placed-7", "alone"))
	b.requireMoved(3*keys - 1)(b.DiscardAll(b.ctx, failures.Filter{}, "together"))
	b.requireMoved(3 * keys)(b.RestoreAll(b.ctx, failures.Filter{}))
	for key := range keys {
		require.Equal(t, idsOf(key), b.orderOf(fmt.Sprint(key)))
	}
}

func TestKeyWithADiscardOfAnEarlierReleaseIsRestoredByTime(t *testing.T) {
	b := newFixture(t, failures.Config{})
	b.setAsideWithKey("mixed", "c", "b", "a")
	b.setAsideWithKey("other", "z", "y")
	b.MustExec(t, "update %s.failed_messages set failed_at = now() where message_id = 'z'")
	b.requireMoved(5)(b.DiscardAll(b.ctx, failures.Filter{}, "why"))
	b.MustExec(t, "update %s.discarded_messages set properties = null where message_id = 'c'")
	b.requireMoved(5)(b.RestoreAll(b.ctx, failures.Filter{}))
	require.Equal(t, "c b a", b.orderOf("mixed"))
	require.Equal(t, "z y", b.orderOf("other"))
}

func TestDiscardAndRestoreKeepAllProperties(t *testing.T) {
	b := newFixture(t, failures.Config{})
	for i, properties := range []string{"", `{}`, `null`, `["discard_sequence"]`, `{"raw": {"a": 1}, "time": "2026", "sequence": 7, "future": null}`} {
		f := failure(fmt.Sprint(i), forGood)
		f.Properties = properties
		b.setAside(subscriber, f)
		id := f.Message.ID
		before, err := b.Get(b.ctx, subscriber, id)
		require.NoError(t, err)

		require.NoError(t, b.Discard(b.ctx, subscriber, id, "why"))
		discarded, err := b.Lookup(b.ctx, subscriber, id)
		require.NoError(t, err)
		require.Equal(t, before.Properties, discarded.Message.Properties)

		b.restore(id)
		const same = "select count(*) from %s.failed_messages where message_id = $1 and properties is not distinct from nullif($2, '')::jsonb"
		require.Equal(t, 1, b.Int(t, same, id, properties), properties)
	}
}
