package steps_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/steps"
)

// A hidden step looks like a new one. It must neither be called again nor count as having no effect.
func TestRowSecurityNeverRepeatsAStep(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, "alter table %s.steps enable row level security; create policy p on %s.steps using (true)")
	var log strings.Builder
	store, err := steps.New(db.PoolOfNewRole(t), steps.Config{Schema: db.Schema, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	require.NoError(t, err)
	defer store.Close()
	_, err = steps.Do(t.Context(), store.Of("billing", "m1"), "charge", charges)
	require.NoError(t, err)
	require.Contains(t, log.String(), "row-level security applies")

	db.MustExec(t, "alter policy p on %s.steps using (state <> 'done')")

	_, err = steps.Do(t.Context(), store.Of("billing", "m1"), "charge", func(context.Context, string) (string, error) {
		t.Error("the provider was called again")
		return "", nil
	})
	require.ErrorContains(t, err, "add a policy")
	err = steps.Undo(t.Context(), store.Of("billing", "m1"), "charge", func(context.Context, string, string) error { return nil })
	require.ErrorContains(t, err, "add a policy")
}
