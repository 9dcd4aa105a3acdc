package webhook

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
)

func TestBroadcastLimitsLookups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const receivers = 1000
		var lookups, notSent atomic.Int32
		proceed := make(chan struct{})
		p, err := NewPublisher(PublisherConfig{Lookup: func(context.Context, *consumer.Message) (Receiver, error) {
			lookups.Add(1)
			<-proceed
			return Receiver{}, errors.New("no such receiver")
		}})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		var calls sync.WaitGroup
		for i := range receivers {
			calls.Go(func() {
				if errors.Is(p.Publish(ctx, []*consumer.Message{{ID: "1", Topic: fmt.Sprint(i)}})[0], brokers.ErrNotSent) {
					notSent.Add(1)
				}
			})
		}
		time.Sleep(20 * time.Second) // too late to begin a request
		close(proceed)
		calls.Wait()
		require.EqualValues(t, 128, lookups.Load())
		require.EqualValues(t, receivers-128, notSent.Load(), "waiting uses no attempt")
	})
}
