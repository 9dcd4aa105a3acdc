package pubsub

import (
	"context"
	"strconv"
	"testing"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
)

func TestInterruptedRequestConfirmsNoEvent(t *testing.T) {
	t.Parallel()
	address, _ := server(t)
	for want, timeout := range map[error]time.Duration{brokers.ErrNotSent: time.Hour, brokers.ErrBackPressure: time.Second} {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		interrupt := func(request context.Context, _ string, _, _ any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
			if timeout == time.Hour {
				cancel()
			}
			<-request.Done()
			return status.FromContextError(request.Err()).Err()
		}
		p := newPublisher(t, newClient(t, address, grpc.WithUnaryInterceptor(interrupt)))
		results := p.Publish(ctx, []*consumer.Message{{ID: "1", Topic: "orders"}, {ID: "2", Topic: "orders"}})
		cancel()
		require.Len(t, results, 2, want)
		require.ErrorIs(t, results[0], want)
		require.ErrorIs(t, results[1], want)
	}
}

// The search for the invalid event splits the request twice before the first event fails.
func TestFailureInASplitRequestStopsItsKey(t *testing.T) {
	t.Parallel()
	address, _ := server(t)
	client := newClient(t, address, grpc.WithChainUnaryInterceptor(reject("1", codes.InvalidArgument), reject("0", codes.Unavailable)))
	id := newTopic(t, client, &pubsubpb.Subscription{})
	ms := make([]*consumer.Message, 4)
	for i := range ms {
		ms[i] = &consumer.Message{ID: strconv.Itoa(i), Topic: id, Key: []byte("key")}
	}
	results := newPublisher(t, client).Publish(t.Context(), ms)
	require.Len(t, results, 4)
	require.ErrorIs(t, results[0], consumer.ErrOutage)
	require.ErrorIs(t, results[3], brokers.ErrNotSent)
}
