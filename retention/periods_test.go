package retention

import (
	"cmp"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// margin is how far inside a period a test stays, so that a slow machine does not cross the limit.
const margin = 5 * time.Minute

// agedRows has, for each table, the statement that adds a row of the subscriber "s" with the age $1, and the column of its time.
var agedRows = map[string]struct{ insert, column string }{
	inboxTable:         {`select 's', $1::interval::text, now() - $1`, "processed_at"},
	"begun_attempts":   {`select 's', $1::interval::text, 1, '', now() - $1`, "begun_at"},
	"redeliveries":     {`select 's', $1::interval::text, 1, now() - $1`, "last_at"},
	"webhook_receipts": {`select 's', $1::interval::text, '', now() - $1`, "received_at"},
	"timeline":         {`(recorded_at, kind, name, terms, entries) select now() - $1::interval, '', '', '{}', '[]'`, "recorded_at"},
	"operator_actions": {`(acted_at, actor, action, subscriber_id, message_id, note) select now() - $1::interval, '', '', 's', 'm', ''`, "acted_at"},
	"discarded_messages": {`select 's', 'm', now() - $1::interval, '', '', '', 1, now(), now(), '', '', null, null, '{}', '{}', null, ''`,
		"discarded_at"},
}

func TestRowsAreKeptForExactlyTheirPeriods(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		setup      string
		configs    []Config
		exceptions map[string]time.Duration // the tables whose period is not a month
	}{
		"Keep":                      {configs: []Config{{Keep: month}}},
		"Keep, in a scan by key":    {setup: asView, configs: []Config{{Keep: month}}},
		"Keep of the subscriber":    {configs: []Config{{Keep: month, Subscribers: []string{"s"}}}},
		"beside a shorter Keep":     {configs: []Config{{Keep: month, Subscribers: []string{"s"}}, {Keep: day}}},
		"beside another subscriber": {configs: []Config{{Keep: month, Subscribers: []string{"s"}}, {Keep: day, Subscribers: []string{"t"}}}},
		"beside another subscriber, in a scan by key": {
			setup:   asView,
			configs: []Config{{Keep: month, Subscribers: []string{"s"}}, {Keep: day, Subscribers: []string{"t"}}},
		},
		"a longer horizon": {
			setup:   `insert into %s.horizons values ('s', '720 hours')`,
			configs: []Config{{Keep: month, Subscribers: []string{"s"}}, {Keep: day, Subscribers: []string{"s"}}},
		},
		"periods of their own": {
			configs:    []Config{{Keep: month, KeepDiscarded: 10 * day, KeepActions: 400 * day, KeepReceipts: 5 * day, KeepTimeline: 2 * day}},
			exceptions: map[string]time.Duration{"discarded_messages": 10 * day, "operator_actions": 400 * day, "webhook_receipts": 5 * day, "timeline": 2 * day},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := pgtest.New(t)
			db.MustExec(t, cmp.Or(c.setup, "select"))
			for _, cfg := range c.configs {
				require.NoError(t, cleaner(t, db, cfg).Record(t.Context()))
			}
			db.MustExec(t, `delete from %s.operator_actions`)
			periodOf := func(table string) time.Duration { return cmp.Or(c.exceptions[table], month) }
			for table, row := range agedRows {
				db.MustExec(t, `insert into %s.`+table+` `+row.insert, periodOf(table)-margin)
				db.MustExec(t, `insert into %s.`+table+` `+row.insert, periodOf(table)+time.Second)
			}

			rows(t, cleaner(t, db, Config{}).Clean)
			for table, row := range agedRows {
				count := `select count(*) from %s.` + table + ` where ` + row.column
				assert.Equal(t, 1, db.Int(t, count+` > now() - $1::interval`, periodOf(table)), "%s has lost a row early", table)
				assert.Zero(t, db.Int(t, count+` <= now() - $1::interval`, periodOf(table)), "%s has kept an expired row", table)
			}
		})
	}
}
