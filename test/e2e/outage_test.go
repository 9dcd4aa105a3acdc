package e2e

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// outageVariable makes the outage longer: ACKAFTER_E2E_OUTAGE=60s.
const outageVariable = "ACKAFTER_E2E_OUTAGE"

// Guarantee: I7.
func TestPostgreSQLOutage(t *testing.T) {
	t.Parallel()
	d := testmain.Size(3*time.Second, 20*time.Second)
	if text := os.Getenv(outageVariable); text != "" {
		var err error
		d, err = time.ParseDuration(text)
		require.NoError(t, err, outageVariable)
	}
	s := privatePostgreSQL(t)
	survivesOutage(t, s, s.Stop, d)
}

func TestPostgreSQLOutageByKill(t *testing.T) {
	t.Parallel()
	s := privatePostgreSQL(t)
	survivesOutage(t, s, s.Kill, time.Second)
}

// survivesOutage stops the database while a worker is under load.
func survivesOutage(t *testing.T, s *servers.PostgreSQL, end func(context.Context) error, d time.Duration) {
	fx := newFixtureOn(t, s.URL(), amqpURL(t))
	p := fx.workerConfig()
	p.Workers = 4
	// The server terminates sessions one by one, so an immediate probe could still succeed.
	p.Probe = consumer.Backoff{Min: 2 * time.Second, Max: 2 * time.Second}
	p.Handler = fx.slowEffect(5 * time.Millisecond)
	k := fx.start(p)
	stopLoad := fx.load()
	poll.Until(t, "the load is under way", func() bool { return fx.db.Processed(t) > 20 })
	call(t, end)
	k.staysPaused(d)
	call(t, s.Start)
	poll.Until(t, "the worker has resumed", func() bool { return k.Health().OK() })
	sent := stopLoad()
	fx.requireSettled(sent...)
	rabbitFeed{fx}.stopDrained(k)
	fx.requireNoAttemptCounted()
	require.Zero(t, fx.setAside())
	require.Equal(t, 1, fx.log.count(linePaused), "lines that say paused")
	require.Equal(t, 1, fx.log.count(lineResumed), "lines that say resumed")
	t.Logf("%d messages", len(sent))
}

// slowEffect is an effect that keeps its transaction open for d.
func (fx *fixture) slowEffect(d time.Duration) consumer.HandlerFunc[pgx.Tx] {
	effect := fx.effect()
	return func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if err := effect(ctx, tx, m); err != nil {
			return err
		}
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
		return ctx.Err()
	}
}
