package outbox_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/outbox"
)

func TestHeartbeatCountsAFailedEventOnce(t *testing.T) {
	s := newFixture(t)
	s.failWith(func(*consumer.Message) error { return errors.New("no binding") })
	s.write(lane("refunds", "1")...)
	stop := s.run(s.dispatcher(outbox.Config{RetryLater: fastRetries()}))
	s.await("a reported failure and three retries", func() bool {
		return s.Int(t, "select count(*) from %s.failed_messages f, %s.workers where f.attempts > 3 and report ->> 'failed' <> '0'") == 1
	})
	stop()
	require.Equal(t, 1, s.Int(t, "select (report ->> 'failed')::int from %s.workers"))
}

// customers has a target for each topic, like a publisher of webhooks.
type customers struct{ *fixture }

func (customers) Target(m *consumer.Message) brokers.Target {
	return brokers.Target{Name: m.Topic, Concurrency: 1}
}

func TestHeartbeatReportsReceiversAndLateEvents(t *testing.T) {
	s := newFixture(t)
	s.failWith(func(m *consumer.Message) error { return map[string]error{"busy": brokers.ErrBackPressure}[m.Topic] })
	s.write(append(lane("busy", "1"), lane("healthy", "2")...)...)
	s.MustExec(t, "update %s.outbox set created_at = now() - interval '10 minutes'")
	s.dispatch(outbox.Config{Publisher: customers{s}})
	s.await("the report", func() bool {
		return s.Int(t, "select count(*) from %s.workers where report ? 'calls_receivers' and report -> 'outflow' ? 'rate'") == 1
	})
}
