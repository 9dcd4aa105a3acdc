package webhook

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
)

func TestBlockedDeliveriesLeaveConnectionsFree(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	pool := pgtest.Pool(t, pgtest.URL(t))
	t.Cleanup(pool.Close)
	allowed := int(pool.Stat().MaxConns()) * 3 / 4
	q := newQueue(Config{Pool: pool, Schema: db.Schema, Name: "provider"})
	lock, err := db.Begin(t.Context())
	require.NoError(t, err)
	var requests sync.WaitGroup
	defer requests.Wait()
	defer func() { _ = lock.Rollback(t.Context()) }()
	_, err = lock.Exec(t.Context(), db.SQL("lock %s.webhook_deliveries"))
	require.NoError(t, err)
	store := func(ctx context.Context, id int) error {
		return q.store(ctx, &consumer.Message{ID: fmt.Sprint(id), Body: []byte{}}, []byte{})
	}
	for i := range allowed {
		requests.Go(func() { assert.NoError(t, store(t.Context(), i)) })
	}
	require.Eventually(t, func() bool { return int(pool.Stat().AcquiredConns()) == allowed }, waitTimeout, tick)

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	require.ErrorContains(t, store(ctx, allowed), "earlier deliveries are still waiting")
	require.NoError(t, pool.Ping(t.Context()))
}

func TestDeliveryWaitsAtTheLimitOfTheServer(t *testing.T) {
	t.Parallel()
	cfg, err := pgxpool.ParseConfig(pgtest.URL(t))
	require.NoError(t, err)
	var connects atomic.Int32
	cfg.AfterConnect = func(context.Context, *pgx.Conn) error {
		if connects.Add(1) <= 2 {
			return &pgconn.PgError{Code: pgerr.TooManyConnections}
		}
		return nil
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	db := pgtest.New(t)
	q := newQueue(Config{Pool: pool, Schema: db.Schema, Name: "provider"})

	require.NoError(t, q.store(t.Context(), &consumer.Message{ID: "1", Body: []byte{}}, []byte{}))
	require.Equal(t, 1, db.Int(t, "select count(*) from %s.webhook_deliveries"))
}
