package retention

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/tables/horizon"
)

func TestEachTableFollowsItsOwnPeriod(t *testing.T) {
	t.Parallel()
	p := pass{
		periods: horizon.Periods{horizon.SubscriberPrefix + "short": day, horizon.SubscriberPrefix + "long": 90 * day, receipts: 2 * day},
		spacing: spacingOf(day),
	}
	reads := map[string]int{}
	const hours = 150
	for hour := range hours {
		p.began = time.Date(2030, 1, 1, hour, 0, 0, 0, time.UTC)
		p.examinedUntil = p.began.Add(-time.Hour)
		for _, table := range tables() {
			if p.isDue(table) {
				reads[table.label()]++
			}
		}
	}
	for table, want := range map[string]int{inboxTable: hours, "webhook_receipts": hours, "timeline": 10, stepsTable: 10, "api_idempotency": 10} {
		assert.Equal(t, want, reads[table], table)
	}
}

func TestScheduledPassOmitsTheTablesOfALongerPeriod(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	require.NoError(t, cleaner(t, db, Config{Keep: 90 * day, Subscribers: []string{"long"}}).Record(t.Context()))
	p := scheduledPass(t, cleaner(t, db, Config{Keep: day, Subscribers: []string{"s"}}))
	p.spacing = spacingOf(day)
	for _, c := range []struct {
		examined string
		want     map[string]int
	}{
		{"1 hour", map[string]int{inboxTable: 1}}, // in the future, so that no slot begins during the test
		{"-16 hours", map[string]int{inboxTable: 1, "webhook_receipts": 2}},
	} {
		fill(t, db, "old", 1, 2*day)
		db.MustExec(t, `insert into %s.webhook_receipts values ('shop', $1, '', now() - interval '100 days')`, c.examined)
		db.MustExec(t, `update %s.retention set examined_until = now() + $1::text::interval`, c.examined)
		assert.Equal(t, c.want, rows(t, p.run), c.examined)
	}
}

// The trigger imitates a statement timeout for any statement that deletes too many rows.
func TestTimeoutHalvesTheRows(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `create table %s.capacity as select 0 as n;
		create function %s.time_out() returns trigger language plpgsql as $$ begin
			if (select count(*) from gone) > (table %s.capacity) then raise query_canceled; end if;
			return null;
		end $$;
		create trigger time_out after delete on %s.processed_messages referencing old table as gone for each statement execute function %s.time_out()`)
	fill(t, db, "old", 3000, 2*month)
	c := cleaner(t, db, Config{Keep: month})

	_, err := c.Clean(t.Context())
	require.Equal(t, pgerr.QueryCanceled, pgerr.Code(err), "no size is small enough")

	db.MustExec(t, `update %s.capacity set n = 300`)
	require.Equal(t, 3000, rows(t, c.Clean)[inboxTable])
}
