package app

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/steps"
)

// markerStatements counts the statements that store or clear crash markers.
type markerStatements struct{ atomic.Int64 }

func (c *markerStatements) TraceBatchQuery(_ context.Context, _ *pgx.Conn, data pgx.TraceBatchQueryData) {
	if strings.Contains(data.SQL, "begun_attempts") {
		c.Add(1)
	}
}

func (*markerStatements) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	return ctx
}

func (*markerStatements) TraceBatchStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceBatchStartData) context.Context {
	return ctx
}

func (*markerStatements) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}
func (*markerStatements) TraceBatchEnd(context.Context, *pgx.Conn, pgx.TraceBatchEndData) {}

// caller returns an app whose commands each make a call of a second. Before its step, a handler passes its command to begin.
func (s *simulation) caller(calls int, handled *atomic.Int64, begin func(context.Context, pgx.Tx, *consumer.Message)) *ackafter.App {
	app := s.open()
	handle := func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		begin(ctx, tx, m)
		_, err := steps.Do(ctx, app.Steps().FromContext(ctx), "charge", func(context.Context, string) (string, error) {
			time.Sleep(time.Second)
			return "receipt", nil
		})
		handled.Add(1)
		return err
	}
	app.Consume(ackafter.Consumer{Name: "jobs", Source: app.Local("jobs"), Handler: consumer.HandlerFunc[pgx.Tx](handle), ConcurrentCalls: calls})
	return app
}

func (s *simulation) markersOf(app *ackafter.App, pattern string) (n int) {
	sql := fmt.Sprintf("select count(*) from %s.begun_attempts where message_id like $1", s.cfg.Schema)
	assert.NoError(s.t, app.Pool().QueryRow(s.t.Context(), sql, pattern).Scan(&n))
	return n
}

// Guarantee: S19.
func TestCallsShareTheirCrashMarkers(t *testing.T) {
	simulate(t, func(s *simulation) {
		const backlog = 300
		var sent markerStatements
		s.cfg.ConfigurePool = func(c *pgxpool.Config) { c.ConnConfig.Tracer = &sent }
		var handled atomic.Int64
		observer := s.open()
		app := s.caller(100, &handled, func(_ context.Context, _ pgx.Tx, m *consumer.Message) {
			assert.Equal(s.t, 1, s.markersOf(observer, m.ID), "a handler runs without a marker")
		})
		s.write(app, commands(backlog, backlog, 1)...)
		s.run(app)
		s.within(time.Minute, &handled, backlog)
		time.Sleep(time.Second)
		require.Zero(s.t, s.markersOf(observer, "%"))
		s.t.Log(sent.Load(), "statements")
		require.Positive(s.t, sent.Load())
		require.Less(s.t, sent.Load(), int64(backlog), "alone, each command needs two")
	})
}

// A marker that is stored ahead must not hide the crashes of its command, even beside a command without any.
//
// Guarantee: S19.
func TestSharedMarkerKeepsEarlierCrashes(t *testing.T) {
	simulate(t, func(s *simulation) {
		const poison, healthy = 16, 16
		s.leaveMarkers(poison+healthy, 5)
		var handled atomic.Int64
		app := s.caller(100, &handled, func(context.Context, pgx.Tx, *consumer.Message) {})
		_, err := app.Pool().Exec(s.t.Context(), fmt.Sprintf(`delete from %[1]s.begun_attempts
where message_id in (select id from %[1]s.outbox order by mod(seq, 2) limit $1)`, s.cfg.Schema), healthy)
		require.NoError(s.t, err)
		s.run(app)
		time.Sleep(10 * time.Second)
		var setAside int
		sql := fmt.Sprintf("select count(*) from %s.failed_messages where reason = 'crash'", s.cfg.Schema)
		require.NoError(s.t, app.Pool().QueryRow(s.t.Context(), sql).Scan(&setAside))
		require.Equal(s.t, poison, setAside)
		require.EqualValues(s.t, healthy, handled.Load())
	})
}
