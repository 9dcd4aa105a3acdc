package ackafter

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/pgtest"
)

func TestOnlyOverlappingReplicasCount(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	for name, c := range map[string]struct {
		since, until []int // for each replica, in seconds
		want         bool
	}{
		"one replica":                {[]int{0}, []int{60}, false},
		"a standby":                  {[]int{0, 58}, []int{60, 58}, false},
		"a takeover after a crash":   {[]int{0, 29}, []int{30, 60}, false},
		"two at once":                {[]int{0, 50}, []int{60, 59}, true},
		"two at once, and a standby": {[]int{0, 20, 30}, []int{60, 20, 59}, true},
	} {
		db.MustExec(t, "delete from %s.workers")
		db.MustExec(t, `insert into %s.workers (subscriber_id, id, kind, host, pid, version, state, seen_at, report)
			select 'billing', id, 'consumer', '', 0, '', 'running', now() + until * interval '1 second',
				jsonb_build_object('subscriptions', array['queue'], 'shared_seconds', until - since)
			from unnest($1::int[], $2::int[]) with ordinality replicas (since, until, id)`, c.since, c.until)
		readers, err := readIndexed(t.Context(), &watch{pool: db.Pool, schema: db.Schema}, "workers", readersSQL, pgx.RowToStructByPos[reader])
		require.NoError(t, err)
		require.Equal(t, []reader{{"billing", "queue", []string{"billing"}, c.want}}, readers, name)
	}
}
