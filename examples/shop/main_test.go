package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/examples/internal/child"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

func TestMain(m *testing.M) {
	slog.SetLogLoggerLevel(slog.LevelError)
	if child.Role() != "" {
		panic(serveAsChild())
	}
	m.Run()
}

func serveAsChild() error {
	var cfg config
	configErr := json.Unmarshal([]byte(os.Getenv("SHOP_CONFIG")), &cfg)
	public, admin, err := listen()
	if err := errors.Join(configErr, err); err != nil {
		return err
	}
	child.Ready(public.Addr().String() + " " + admin.Addr().String())
	return serve(context.Background(), os.Getenv("DATABASE_URL"), cfg, public, admin)
}

func startService(t *testing.T, d *demo, cfg config) (_ *child.Process, admin string) {
	encoded, err := json.Marshal(cfg)
	require.NoError(t, err)
	process, err := child.Start(t.Context(), "shop", "SHOP_CONFIG="+string(encoded), "DATABASE_URL="+pgtest.URL(t))
	require.NoError(t, err)
	public, admin, _ := strings.Cut(process.Line, " ")
	d.address.Store(public)
	return process, admin
}

func TestOncePrintsOneTimelineAndAnAudit(t *testing.T) {
	t.Parallel()
	pgtest.URL(t)
	var out strings.Builder
	require.NoError(t, run(t.Context(), &out, config{}, true))
	require.Equal(t, 1, strings.Count(out.String(), "is operation"))
	require.Regexp(t, `(?s)place-order +committed.*provider +received.*ledger +processed.*`+
		`shipping +processed.*\naudit: orders=5 charges=5 lost=0 doubled=0 balanced=yes\n$`, out.String())
	// The provider's webhook can arrive before the step has stored its result.
	require.Regexp(t, `(?s)place-order +committed.*charge-card +done.*shipping +processed`, out.String())
	require.Regexp(t, `(?s)order.placed +published.*order.paid +published`, out.String())
}

func TestAPIStaysReadyWithoutBroker(t *testing.T) {
	t.Parallel()
	require.NoError(t, withDemo(t.Context(), pgtest.URL(t), config{AMQPURL: servers.RequireShared(t, "AMQP_URL")}, func(d *demo) error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		cfg := d.cfg
		var proxy *faultproxy.Proxy
		proxy, cfg.AMQPURL = faultproxy.InFrontOf(t, cfg.AMQPURL)
		process, admin := startService(t, d, cfg)
		defer process.Kill()
		awaitStatus := func(path string, want int) {
			require.Eventually(t, func() bool {
				response, err := http.Get("http://" + admin + path)
				return err == nil && response.Body.Close() == nil && response.StatusCode == want
			}, time.Minute, 50*time.Millisecond, path)
		}
		awaitStatus("/readyz", http.StatusOK)
		proxy.Refuse()
		proxy.Cut()
		require.NoError(t, d.place(ctx, newOrder(1)))
		awaitStatus("/readyz", http.StatusServiceUnavailable)
		awaitStatus("/readyz/database", http.StatusOK)
		proxy.Accept()
		return d.await(ctx, 1)
	}))
}

// Guarantee: D5.
func TestShopSurvivesKills(t *testing.T) {
	t.Parallel()
	t.Run("brokers", func(t *testing.T) {
		cfg := config{KafkaBrokers: servers.RequireShared(t, "KAFKA_BROKERS"), AMQPURL: servers.RequireShared(t, "AMQP_URL"), Failover: time.Second}
		survivesKills(t, cfg, testmain.Size(10, 20))
	})
	t.Run("local", func(t *testing.T) { survivesKills(t, config{Failover: time.Second}, testmain.Size(5, 20)) })
}

func survivesKills(t *testing.T, cfg config, kills int) {
	t.Parallel()
	const perRound = 6
	require.NoError(t, withDemo(t.Context(), pgtest.URL(t), cfg, func(d *demo) error {
		var customers sync.WaitGroup
		defer customers.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
		defer cancel()
		count := func(from string) (n int) {
			assert.NoError(t, d.pool.QueryRow(ctx, "select count(*) from "+from).Scan(&n))
			return n
		}
		process, _ := startService(t, d, d.cfg)
		defer func() { process.Kill() }()
		interrupted := 0
		for round := range kills { // kill as soon as the first order reaches a stage
			stage := []string{"orders", "steps", "webhook_receipts", "ledger", "shipments"}[round%5]
			before := count(stage)
			for i := range perRound {
				customers.Go(func() { assert.NoError(t, d.place(ctx, newOrder(round*perRound+i+1))) })
			}
			require.Eventually(t, func() bool { return count(stage) > before }, time.Minute, 3*time.Millisecond, stage)
			process.Kill()
			if count("shipments") < (round+1)*perRound {
				interrupted++
			}
			process, _ = startService(t, d, d.cfg)
			require.NoError(t, d.await(ctx, (round+1)*perRound))
		}
		customers.Wait()
		result, err := d.audit(ctx, kills*perRound)
		require.NoError(t, err)
		t.Logf("%v; %d of %d kills interrupted an order", result, interrupted, kills)
		require.Equal(t, fmt.Sprintf("audit: orders=%[1]d charges=%[1]d lost=0 doubled=0 balanced=yes", kills*perRound), result.String())
		require.Greater(t, interrupted, kills/3)
		require.Equal(t, 3*kills*perRound, count("timeline, json_array_elements(entries) e where kind = 'message' and name <> 'shop-jobs' and e ->> 'outcome' is null"),
			"the timeline commits with the effect")

		_, err = d.pool.Exec(ctx, "insert into ledger values ('E-1', 'cash', 1); delete from shipments where order_id = 'E-2'")
		require.NoError(t, err)
		result, err = d.audit(ctx, kills*perRound)
		require.Contains(t, result.String(), "lost=1 doubled=1 balanced=no", "the audit detects defects")
		return err
	}))
}
