package consumer_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

func TestStalePlanIsNotLoggedAsALock(t *testing.T) {
	onBoth(t, func(t *testing.T, f *fixture) {
		tries := 0
		f.cfg.Handler = handler(func(context.Context, *Tx, *message) error {
			tries++
			if tries > 25 {
				return nil
			}
			time.Sleep(time.Second)
			return errors.Join(consumer.ErrContention, inboxlink.ErrStalePlan)
		})
		f.broker.Publish(msg("a"))
		f.start()
		f.finish()
		require.Empty(t, f.log.with("message held up by other transactions: look for one that holds a lock"))
		require.Len(t, f.log.with("message held up by a statement from before a migration"), 1, "with a backlog, the failed attempt comes late")
		failed := f.log.with("attempt failed")
		require.Len(t, failed, 1)
		require.Contains(t, failed[0]["error"], "a migration")
	})
}
