package retention

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestNewHorizonAppliesToRunningPass(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	fill(t, db, "m", 1, 2*day)
	c := cleaner(t, db, Config{Keep: day})
	require.NoError(t, c.Record(t.Context()))
	running := newPass(t, c)
	db.MustExec(t, `insert into %s.horizons (subscriber_id, horizon) values ('s', '7 days')`)
	require.Empty(t, rows(t, running.run))
}

func TestRunningPassKeepsReceiptsForTheLongestPeriod(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `insert into %s.webhook_receipts values ('provider', 'm', '', now() - interval '2 days')`)
	c := cleaner(t, db, Config{Keep: day, Subscribers: []string{"brief"}})
	require.NoError(t, c.Record(t.Context()))
	running := newPass(t, c)
	require.NoError(t, cleaner(t, db, Config{Keep: month, Subscribers: []string{"long"}}).Record(t.Context()))
	require.Empty(t, rows(t, running.run))
}

// Another cleaner can delete a record, and a worker insert it again, after a scan by keys has read it.
// The trigger does that when the scan raises the cutoff, just before its delete.
func TestScanByKeysSparesARenewedRecord(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, asView)
	fill(t, db, "m", 2, 2*month)
	db.MustExec(t, `create function %s.renew() returns trigger language plpgsql as
		$$begin update %s.elsewhere set processed_at = now() where message_id = 'm1'; return null; end$$;
	create trigger renew after update on %s.retention for each row
		when (new.deleted_before is distinct from old.deleted_before) execute function %s.renew()`)
	require.Equal(t, 1, rows(t, cleaner(t, db, Config{Keep: month}).Clean)[inboxTable])
}
