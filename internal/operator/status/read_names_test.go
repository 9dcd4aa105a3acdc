package status_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/operator/status"
)

func TestReadNamesFindsEveryNameWithAFixedNumberOfQueries(t *testing.T) {
	t.Parallel()
	f := operatortest.New(t, pgtest.New(t))
	pool, queries := pgtest.CountingPool(t)
	readNames := func() (*status.Status, int64) {
		queries.Store(0)
		s, err := status.ReadNames(t.Context(), pool, f.Schema)
		require.NoError(t, err)
		return s, queries.Load()
	}
	_, withoutNames := readNames()

	f.Fill("billing", 2, "no")
	f.Fill("ackafter.outbox/failed", 2, "no")
	f.AddPending("github")
	f.MustExec(t, `insert into %s.processed_messages (subscriber_id, message_id) select 'done-' || i, '1' from generate_series(1, 3) i;
insert into %s.outbox (shard, id, aggregatetype, type, destination) select mod(i, 2), i, 't', '', 'waiting-' || mod(i, 3) from generate_series(1, 12) i;
insert into %s.outbox_scheduled (not_before, shard, id, aggregatetype, type, destination)
select now() + interval '1 h', 0, d, 't', '', d from unnest(array['', 'scheduled']) d`)
	got, withNames := readNames()
	require.Equal(t, withoutNames, withNames)

	names := func(s *status.Status) (all []string) {
		for _, sub := range s.All() {
			all = append(all, sub.Name)
		}
		for _, w := range s.Webhooks {
			all = append(all, w.Source)
		}
		return all
	}
	want, err := status.Read(t.Context(), pool, f.Schema)
	require.NoError(t, err)
	require.Equal(t, names(want), names(got))
	require.Subset(t, names(got), []string{"billing", "done-3", "ackafter.outbox/waiting-2", "ackafter.outbox/scheduled", "github"})
}
