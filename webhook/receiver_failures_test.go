package webhook

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/tables/outboxrow"
)

func TestDeliveryByAnotherDispatcherEndsAFailureStreak(t *testing.T) {
	t.Parallel()
	reports := 0
	p := publisherTo(t, PublisherConfig{
		FailingAfter: time.Nanosecond, OnReceiverFailure: func(context.Context, ReceiverFailure) { reports++ },
	}, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) })
	ctx := outboxrow.WithUndelivered(t.Context(), func(_ context.Context, id string) (bool, error) { return id != "delivered", nil })
	p.Publish(ctx, []*consumer.Message{{ID: "delivered"}})
	p.Publish(ctx, []*consumer.Message{{ID: "waiting"}})
	require.Zero(t, reports)
	p.Publish(ctx, []*consumer.Message{{ID: "next"}})
	require.Equal(t, 1, reports)
}
