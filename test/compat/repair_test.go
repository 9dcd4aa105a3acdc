package compat

import (
	"testing"
	"time"

	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/repairtest"
	"github.com/ackafter/ackafter/internal/testutil/subprocess"
)

// A worker of 0.16.0 renews no record, so only the messages that it has retried may take effect again.
func TestRecordsAreRenewedBesideAWorkerThatRenewsNone(t *testing.T) {
	t.Parallel()
	old := subprocess.Build(t, unpack(t, "3f2aa05b"), "./testdata/worker")
	db := pgtest.New(t)
	db.MustExec(t, repairtest.EffectsSQL)
	repairtest.Run(t, db, repairtest.Setup{
		MaxBatch: 20,
		Time:     time.Date(2026, 2, 28, 23, 59, 58, 987654321, time.FixedZone("", 5*3600+45*60)), // which that program expects
		StartOther: func() func() {
			w := start(t, old, db)
			w.do("wait until it runs")
			return w.kill
		},
	})
}
