package webhook

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/sqlfile"
)

func TestStatementsFile(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	f := sqlfile.New(db)
	cfg := Config{Schema: db.Schema, Name: "stripe"}

	sql := newQueue(cfg).sql
	f.Add("store", sql.store)
	f.Add("acquire", sql.acquire)
	f.Add("prepareAsOwner", sql.prepare)
	f.Add("fetchOldest", sql.fetch)
	f.Add("lookAhead", sql.lookAhead)
	f.Add("settle", sql.settle)
	f.Add("limitGroup", limitGroupSQL)

	sent := sqlfile.NewRecorder(t, db)
	require.NoError(t, newOrderMonitor(cfg).Check(t.Context(), sent.Pool))
	f.Add("checkSequence", sent.Last(t, "last_value"))

	f.Check(t)
}
