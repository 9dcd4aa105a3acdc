package main

import (
	"context"
	"encoding/json"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/examples/internal/child"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

func TestShopRunsWithExactlyThePrintedGrants(t *testing.T) {
	t.Parallel()
	require.NoError(t, withDemo(t.Context(), pgtest.URL(t), config{AMQPURL: servers.RequireShared(t, "AMQP_URL")}, func(d *demo) error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		role := d.cfg.Schema
		grants, err := exec.CommandContext(ctx, "go", "run", "../../cmd/ackafter", "grants", role, "--schema", d.cfg.Schema,
			"--uses", "inbox,duplicates,timeline,idempotency,steps,outbox,webhooks,retention,operator").Output()
		require.NoError(t, err)
		_, err = d.pool.Exec(ctx, "create role "+role+"; grant all on orders, payments, ledger, shipments to "+role+";"+string(grants))
		require.NoError(t, err)
		defer func() { _, _ = d.pool.Exec(t.Context(), "drop owned by "+role+"; drop role "+role) }()

		cfg, err := json.Marshal(d.cfg)
		require.NoError(t, err)
		process, err := child.Start(ctx, "shop", "SHOP_CONFIG="+string(cfg), "DATABASE_URL="+pgtest.URL(t), "PGOPTIONS=-c role="+role)
		require.NoError(t, err)
		defer process.Kill()
		public, _, _ := strings.Cut(process.Line, " ")
		d.address.Store(public)

		require.NoError(t, d.place(ctx, newOrder(1)))
		return d.await(ctx, 1)
	}))
}
