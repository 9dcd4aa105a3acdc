package drill

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
)

func TestArmedWorkerReportsInsteadOfAcknowledging(t *testing.T) {
	t.Parallel()
	broker := memory.New()
	broker.Publish(&consumer.Message{ID: "first"}, &consumer.Message{ID: "second"})
	var reports bytes.Buffer
	fp := &failpoint{Source: broker, parent: &parentPipe{out: &reports}, messageID: consumer.BrokerID}

	ctx, stop := context.WithCancel(t.Context())
	require.NoError(t, fp.Run(ctx, func(ctx context.Context, s consumer.Stream) error {
		defer stop()
		ms, err := s.Next(ctx, 10)
		if err != nil {
			return err
		}
		if err := s.Ack(ctx, ms[0]); err != nil {
			return err
		}
		fp.armed.Store(true)
		ackCtx, cancel := context.WithTimeout(ctx, time.Millisecond)
		defer cancel()
		assert.ErrorIs(t, s.Ack(ackCtx, ms[1]), context.DeadlineExceeded)
		return nil
	}))

	require.Equal(t, "running \nserving \ndelivered first second\nsettled first\nheld second\nended second\n", reports.String())
	expired, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	require.Error(t, broker.Drained(expired), "the second message must still be with the broker")
}
