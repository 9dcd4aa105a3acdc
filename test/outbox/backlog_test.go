package outbox_test

import (
	"context"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/outbox"
)

// The server's statistics must show that the work per batch does not grow with the number of dead rows.
func TestLongTransactionDoesNotSlowDispatch(t *testing.T) {
	s := newFixture(t)
	_, err := s.open().Exec(t.Context(), "select pg_current_xact_id()")
	require.NoError(t, err)
	pool := s.pool(pgtest.URL(t))
	stop := s.run(s.dispatcher(outbox.Config{Pool: pool}))
	dead := testmain.Size(20_000, 300_000)
	s.MustExec(t, `insert into %s.outbox (shard, id, aggregatetype, type) select 0, n, 't', '' from generate_series(1, $1) n`, dead)
	s.awaitSent(dead)

	const batches = 50
	// A session reports its counts when it ends.
	entriesRead := func(deleted int) int {
		s.await("the statistics", func() bool {
			pool.Reset()
			return s.Int(t, "select pg_stat_get_tuples_deleted($1::regclass)", s.Table("outbox")) >= deleted
		})
		return s.Int(t, "select pg_stat_get_tuples_returned($1::regclass)", s.Table("outbox_pkey"))
	}
	before := entriesRead(dead)
	for i := range batches {
		s.MustExec(t, `insert into %s.outbox (shard, id, aggregatetype, type) values (0, 'next', 't', '')`)
		s.awaitSent(dead + i + 1)
	}
	stop()
	require.Less(t, entriesRead(dead+batches)-before, batches*dead/2, "only a sweep may read the dead rows")
}

// awaitSent waits for n confirmed events without affecting the table's statistics.
func (s *fixture) awaitSent(n int) {
	s.await("the events", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.sent) >= n
	})
}

func TestBacklogDrainsInBoundedMemory(t *testing.T) { // not parallel: it measures the heap
	// HeapAlloc includes garbage, so the limit holds for the default GOGC only.
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	for size, events := range map[int]int{200: testmain.Size(20_000, 1_000_000), 1 << 20: 96} {
		s := fixtureOn(t, pgtest.New(t))
		s.fill(events, size)
		var sent, heap int
		began := time.Now()
		stop := s.run(s.dispatcher(outbox.Config{Workers: 1, Publisher: publisherFunc(func(_ context.Context, ms []*consumer.Message) []error {
			if sent == 0 {
				runtime.GC()
				t.Logf("the first of %d events after %v", events, time.Since(began))
			}
			var stats runtime.MemStats
			runtime.ReadMemStats(&stats)
			sent, heap = sent+len(ms), max(heap, int(stats.HeapAlloc))
			assert.LessOrEqual(t, len(ms), min(1000, 4<<20/size))
			return nil
		})}))
		s.await("an empty outbox", func() bool { return s.Int(t, "select count(*) from (select from %s.outbox limit 1) one") == 0 })
		stop()
		t.Logf("all after %v, with a heap of %d MiB", time.Since(began), heap>>20)
		require.Equal(t, events, sent)
		require.Less(t, heap, 64<<20)
	}
}

// The dispatcher keeps running, with a watermark above the restored rows.
func TestDispatchContinuesOnARestoredDatabase(t *testing.T) {
	t.Parallel()
	elsewhere := pgtest.URL(t)
	// pg_dump reads the whole catalog, in which no other test may drop things meanwhile.
	origin := pgtest.StartServer(t, servers.PostgreSQLConfig{})
	s := fixtureOn(t, pgtest.On(t, origin.URL()))
	s.write(lane("t", "in the dump")...)
	dump := filepath.Join(t.TempDir(), "dump")
	runProgram(t, "pg_dump", "--format=custom", "--schema", s.Schema, "--file", dump, origin.URL())
	runProgram(t, "pg_restore", "--no-owner", "--dbname", elsewhere, dump)
	restored := fixtureOn(t, &pgtest.DB{Pool: s.pool(elsewhere), Schema: s.Schema})
	t.Cleanup(func() { restored.MustExec(t, "drop schema %s cascade") })

	var moved atomic.Bool
	config := s.Config()
	config.BeforeConnect = func(_ context.Context, c *pgx.ConnConfig) error {
		if moved.Load() {
			*c = *restored.Config().ConnConfig
		}
		return nil
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	s.dispatch(outbox.Config{Pool: pool})
	for range 2 {
		s.fill(1000, 1)
		s.published()
	}
	restored.MustExec(t, "select setval($1, 5000)", s.Table("outbox_seq_seq")) // as if others had written meanwhile
	restored.write(lane("t", "new")...)
	moved.Store(true)
	pool.Reset()
	restored.awaitRows(0, "outbox")
	require.Equal(t, []string{"in the dump", "new"}, ids(s.published()))
}

func runProgram(t *testing.T, name string, args ...string) {
	program, err := servers.Binary(name)
	servers.Require(t, err)
	out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func TestFullScanFindsARowBelowTheWatermark(t *testing.T) {
	s := newFixture(t)
	s.dispatch(outbox.Config{})
	for range 2 {
		s.fill(1000, 1)
		s.published()
	}
	s.MustExec(t, `insert into %s.outbox (seq, shard, id, aggregatetype, type) overriding system value values (1, 0, 'old', 't', '')`)
	require.Equal(t, []string{"old"}, ids(s.published()))
}
