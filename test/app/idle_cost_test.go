package app

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/outbox"
)

// withQueues returns an app with the queues "q0", "q1" and so on. It does not run yet.
func (s *simulation) withQueues(n int, handle func() error) *ackafter.App {
	app := s.open()
	for i := range n {
		name := fmt.Sprint("q", i)
		app.Consume(ackafter.Consumer{
			Name:    name,
			Source:  app.Local(name),
			Handler: consumer.HandlerFunc[pgx.Tx](func(context.Context, pgx.Tx, *consumer.Message) error { return handle() }),
		})
	}
	return app
}

func TestIdleQueuesShareTheirRoundTrips(t *testing.T) {
	simulate(t, func(s *simulation) {
		const queues, seconds = 10, 60
		var sent pgtest.Traffic
		s.cfg.ConfigurePool = sent.Watch
		s.run(s.withQueues(queues, nil))
		time.Sleep(time.Minute)
		sent.Reset()
		time.Sleep(seconds * time.Second)
		each := float64(sent.RoundTrips.Load()) / seconds
		s.t.Logf("%.1f round trips a second", each)
		require.Less(s.t, each, 11.0)
	})
}

func TestIdleQueueNoticesAnOperatorAsSoonAsABusyOne(t *testing.T) {
	simulate(t, func(s *simulation) {
		var attempts atomic.Int64
		app := s.withQueues(3, func() error {
			if attempts.Add(1) == 1 {
				return consumer.Permanent(errors.New("needs an operator"))
			}
			return nil
		})
		exec := func(sql string) {
			_, err := app.Pool().Exec(s.t.Context(), fmt.Sprintf(sql, s.cfg.Schema))
			require.NoError(s.t, err)
		}
		s.run(app)
		s.write(app, outbox.Event{Destination: "q1", Topic: "q1"})
		time.Sleep(22500 * time.Millisecond)
		exec("update %s.failed_messages set next_attempt_at = now()")
		s.within(600*time.Millisecond, &attempts, 2)

		time.Sleep(20 * time.Second)
		exec("insert into %s.pauses (subscriber_id, topic, reason, actor) values ('q1', '', '', '')")
		time.Sleep(2100 * time.Millisecond)
		s.write(app, outbox.Event{Destination: "q1", Topic: "q1"}, outbox.Event{Destination: "q2", Topic: "q2"})
		time.Sleep(time.Second)
		require.EqualValues(s.t, 3, attempts.Load())
	})
}
