package dispatch

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// A row that the scan by topics misses would be overtaken by a later event of its key.
func TestScanByTopicsFindsTheRowsOfAScanInOrder(t *testing.T) {
	t.Parallel()
	const rows, topics = 600, 40
	db := pgtest.New(t)
	db.MustExec(t, `insert into %s.outbox (shard, id, aggregatetype, type)
select mod(n, 2), n, mod(hashint4(n) & 1023, $2), '' from generate_series(1, $1) n`, rows, topics)
	s := newStore(Config{Pool: db.Pool, Schema: db.Schema}.withDefaults())

	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		floor := random.Int64N(1 + random.Int64N(rows)) // mostly low, where topics have unread first rows
		var held []int64
		for range random.IntN(20) {
			held = append(held, floor+random.Int64N(60))
		}
		var skipped []string
		for range random.IntN(topics) {
			skipped = append(skipped, strconv.Itoa(random.IntN(topics)))
		}
		arguments := []any{random.IntN(2), "", floor, held, skipped, 1 + random.IntN(30)}

		var want, got []int64
		require.NoError(t, s.transact(t.Context(), func(b *pgx.Batch) {
			b.Queue(s.sql.list[inOrder], arguments...).QueryRow(func(r pgx.Row) error { return r.Scan(&want) })
			b.Queue(s.sql.list[byTopics], arguments...).QueryRow(func(r pgx.Row) error { return r.Scan(&got) })
		}))
		require.True(t, slices.IsSorted(want))
		require.Equal(t, want, got, "arguments: %v", arguments)
	}
}
