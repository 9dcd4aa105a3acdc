package webhook

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/brokerlink"
)

func TestDeliveryByAnotherDispatcherEndsAFailureStreak(t *testing.T) {
	t.Parallel()
	reports := 0
	p := publisherTo(t, PublisherConfig{
		FailingAfter: time.Nanosecond, OnReceiverFailure: func(context.Context, ReceiverFailure) { reports++ },
	}, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) })
	undelivered := func(_ context.Context, id string) (bool, error) { return id != "delivered", nil }
	ctx := brokerlink.WithProgressWatch(t.Context(), &brokerlink.ProgressWatch{Undelivered: undelivered})
	p.Publish(ctx, []*consumer.Message{{ID: "delivered"}})
	p.Publish(ctx, []*consumer.Message{{ID: "waiting"}})
	require.Zero(t, reports)
	p.Publish(ctx, []*consumer.Message{{ID: "next"}})
	require.Equal(t, 1, reports)
}
