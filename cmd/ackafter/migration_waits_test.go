package main

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/migrations"
)

func TestOperatorFindsAWaitingMigrationAndPausesAConsumer(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.StartWorker()(operatortest.Payment("pay-1", operatortest.Broken))
	require.Eventually(t, func() bool { return s.Int(t, "select count(*) from %s.workers") > 0 }, time.Minute, 20*time.Millisecond)
	// The worker needs the columns, so they stay. The migration never gets far enough to notice them.
	s.MustExec(t, "delete from %s.features where name = 'failed_ahead'")
	handler, err := s.Begin(t.Context())
	require.NoError(t, err)
	defer func() { _ = handler.Rollback(context.Background()) }()
	_, err = handler.Exec(t.Context(), s.SQL("select from %s.failed_messages"))
	require.NoError(t, err)

	ctx, cancel := context.WithCancel(t.Context())
	pool := pgtest.Pool(t, pgtest.URL(t))
	defer pool.Close()
	var migrating sync.WaitGroup
	defer migrating.Wait()
	defer cancel()
	migrating.Go(func() {
		assert.ErrorIs(t, migrations.Apply(ctx, pool, migrations.Config{Schema: s.Schema, LockTimeout: time.Hour}), context.Canceled)
	})
	require.Eventually(t, func() bool {
		var out strings.Builder
		run(t.Context(), process{strings.NewReader(""), &out, &out, s.getenv}, []string{"status"})
		return strings.Contains(out.String(), `WARNING  migration: "040_failed_ahead" waits`)
	}, time.Minute, 50*time.Millisecond)

	s.requireOutput(0, "pause billing --reason migration --wait 1m", "billing is paused")
	s.requireOutput(0, "resume billing --wait 1m", "billing is resumed")

	_, err = handler.Exec(t.Context(), s.SQL("lock table %s.failed_messages"))
	require.NoError(t, err)
	s.requireOutput(1, "status", `The migration "040_failed_ahead" waits`)
}
