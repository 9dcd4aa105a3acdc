package retention

import (
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/sqlfile"
	"github.com/ackafter/ackafter/internal/tables/horizon"
)

// statementsFile replaces the current time in statements, so that each run writes the same file.
type statementsFile struct {
	*sqlfile.File
	sent *sqlfile.Recorder
}

var timeLiteral = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+(Z|[-+][\d:]+)`)

func (f statementsFile) add(name, sql string) {
	f.Add(name, timeLiteral.ReplaceAllString(sql, "2030-01-01T00:00:00Z"))
}

func TestStatementsFile(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db := pgtest.New(t)
	sent := sqlfile.NewRecorder(t, db)
	f := statementsFile{sqlfile.New(db), sent}
	c, err := New(Config{Pool: sent.Pool, Schema: db.Schema, Keep: 30 * 24 * time.Hour, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)

	p, err := c.newPass(ctx, c.cfg.periods(), false)
	require.NoError(t, err)
	f.add("begin", sent.Last(t, "begin isolation"))
	f.add("lockPeriods", sent.Last(t, "ackafter horizon"))
	f.add("readPeriods", sent.Last(t, "select kind, "))
	f.add("checkKeep", sent.Last(t, "order by horizon"))
	f.add("recordChange", sent.Last(t, "current_user::text), 'retention'"))
	f.add("storePeriod", sent.Last(t, "on conflict (kind)"))

	db.MustExec(t, db.SQL("update %s.retention set clock_lag = '1 hour'"))
	_, err = c.checkClock(ctx, true)
	require.NoError(t, err)
	f.add("loadLag", sent.Last(t, "clock_corrected_at is null"))
	f.add("endLag", sent.Last(t, "set clock_corrected_at"))
	f.Omit("set clock_lag = greatest") // needs a server whose clock is behind

	_, err = c.tryClaimRun(ctx, time.Hour)
	require.NoError(t, err)
	f.add("claimRun", sent.Last(t, "returning 1"))

	_, err = p.loadProgress(ctx)
	require.NoError(t, err)
	f.add("loadProgress", sent.Last(t, "select progress"))
	require.NoError(t, p.recordExamined(ctx, []position{{StartedAt: time.Now()}}))
	f.add("recordExamined", sent.Last(t, "greatest(examined_until"))

	db.MustExec(t, db.SQL("insert into %s.step_uses (call_key, state, committed) values ('key', 'done', true)"))
	require.NoError(t, p.sweepStepUses(ctx))
	f.add("listUses", sent.Last(t, "order by call_key"))
	f.add("sweepUses", sent.Last(t, "returning u.call_key"))

	_, err = c.DuplicateAges(ctx)
	require.NoError(t, err)
	f.add("duplicateAges", sent.Last(t, "sum(duplicates)"))

	f.addPageScans(t, p)
	db.MustExec(t, db.SQL("insert into %s.processed_messages (subscriber_id, message_id, processed_at) values ('billing', 'm1', '2020-01-01')"))
	f.addKeyScan(t, p)
	f.Check(t)
}

func (f statementsFile) addPageScans(t *testing.T, p pass) {
	for _, table := range tables() {
		heaps, err := p.heaps(t.Context(), table)
		require.NoError(t, err)
		h := heaps[0]
		h.RangeScans = true // whatever the server's version
		f.add("clean "+strings.ReplaceAll(table.label(), ".", " "), p.newScan(table, nil).statement(h, 0, h.stride()))
	}
	f.add("heaps", f.sent.Last(t, "pg_partition_tree"))

	p.dryRun = true
	p.periods = horizon.Periods{processed: p.periods[processed]} // several would be in random order
	receipts := table{name: "webhook_receipts", column: "received_at", kind: receipts}
	h := heap{Name: p.cfg.Schema + "." + receipts.name}
	f.add("count without range scans", p.newScan(receipts, nil).statement(h, 0, h.stride()))
}

func (f statementsFile) addKeyScan(t *testing.T, p pass) {
	all := tables()
	s := p.newScan(all[len(all)-1], nil)
	_, err := s.cleanKeys(t.Context())
	require.NoError(t, err)
	f.add("keys begin", f.sent.Last(t, "begin isolation"))
	f.add("keys latest", f.sent.Last(t, "extract(epoch from (select"))
	f.add("keys page", f.sent.Last(t, "order by subscriber_id, message_id"))
	f.add("keys cutoff", f.sent.Last(t, "extract(epoch from ((select"))
	f.add("keys spared", f.sent.Last(t, "union all"))
	f.add("keys advanceCutoffs", f.sent.Last(t, "set deleted_before"))
	f.add("keys delete", f.sent.Last(t, "delete from"))

	require.NoError(t, s.report(t.Context(), maxReportInterval))
	f.add("storePosition", f.sent.Last(t, "progress ||"))
	f.add("clearPosition", p.clearPositionSQL(s.table))
}
