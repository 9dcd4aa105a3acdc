package outbox_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/outbox"
)

// If a failure is not stored, nothing blocks its key, so the dispatcher must read the event again.
//
// Guarantee: E3.
func TestEventWhoseFailureIsNotStoredKeepsItsPlace(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		timeout  time.Duration
		endBatch func(s *fixture)
	}{
		"the commit fails": {0, func(s *fixture) {
			s.Terminate(s.t, "pid in (select pid from pg_locks where locktype = 'advisory' and classid = $1::text::regclass)", s.Table("outbox"))
		}},
		"the publisher is late": {time.Second, func(s *fixture) {
			s.await("the batch has given up its connection", func() bool { return s.Stat().AcquiredConns() == 0 })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFixture(t)
			failing, fail := context.WithCancel(t.Context())
			defer fail()
			var called atomic.Bool
			s.write(lane("orders", "first", "second")...)
			s.dispatch(outbox.Config{
				Workers: 1, PublishTimeout: c.timeout, DatabaseTimeout: c.timeout,
				Publisher: publisherFunc(func(ctx context.Context, ms []*consumer.Message) []error {
					if called.CompareAndSwap(false, true) {
						<-failing.Done()
						return []error{errors.New("rejected"), brokers.ErrNotSent}
					}
					return s.Publish(ctx, ms)
				}),
			})
			s.await("the first call", called.Load)
			c.endBatch(s)
			fail()
			require.Equal(t, []string{"first", "second"}, ids(s.published())[:2])
		})
	}
}
