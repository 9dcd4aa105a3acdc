package pubsub

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"os"
	"testing"

	gpubsub "cloud.google.com/go/pubsub/v2"
	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"cloud.google.com/go/pubsub/v2/pstest"
	"github.com/stretchr/testify/require"
	"google.golang.org/api/option"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/ackafter/ackafter/internal/dev/testutil/leasetest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

var emulator = leasetest.Emulator{Start: servers.StartPubSub}

func TestMain(m *testing.M) {
	_ = os.Unsetenv("PUBSUB_EMULATOR_HOST") // the client would connect to it
	emulator.Main(m)
}

// server returns the address of Google's emulator. If that is not installed, or with
// ACKAFTER_PUBSUB=pstest, it starts pstest.
func server(t *testing.T) (address string, official bool) {
	if os.Getenv("ACKAFTER_PUBSUB") != "pstest" {
		address, err := emulator.Address(t)
		if missing := new(servers.MissingProgramError); !errors.As(err, &missing) {
			servers.Require(t, err)
			return address, true
		}
	}
	return startPstest(t), false
}

// startPstest returns the address of a server that only this test uses.
func startPstest(t *testing.T) string {
	fake := pstest.NewServerWithAddress("127.0.0.1:0")
	t.Cleanup(func() { _ = fake.Close() })
	return fake.Addr
}

// newClient supplies its own connection, so the client looks up no credentials or metadata.
func newClient(t *testing.T, address string, options ...grpc.DialOption) *gpubsub.Client {
	host, _, err := net.SplitHostPort(address)
	require.NoError(t, err)
	require.Equal(t, "127.0.0.1", host)
	conn, err := grpc.NewClient("passthrough:///"+address, append(options, grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	require.NoError(t, err)
	client, err := gpubsub.NewClient(context.Background(), "dummy", option.WithGRPCConn(conn), option.WithEndpoint(address),
		option.WithoutAuthentication(), option.WithTelemetryDisabled())
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// newTopic creates a topic and a subscription with the returned ID.
func newTopic(t *testing.T, client *gpubsub.Client, settings *pubsubpb.Subscription) string {
	id := "test-" + rand.Text()
	settings.Name, settings.Topic = fullName(client, "subscriptions", id), fullName(client, "topics", id)
	settings.AckDeadlineSeconds = cmp.Or(settings.AckDeadlineSeconds, 10)
	_, err := client.TopicAdminClient.CreateTopic(t.Context(), &pubsubpb.Topic{Name: settings.Topic})
	require.NoError(t, err)
	_, err = client.SubscriptionAdminClient.CreateSubscription(t.Context(), settings)
	require.NoError(t, err)
	return id
}

func deadLetterTo(client *gpubsub.Client, topic string, attempts int32) *pubsubpb.Subscription {
	return &pubsubpb.Subscription{DeadLetterPolicy: &pubsubpb.DeadLetterPolicy{DeadLetterTopic: fullName(client, "topics", topic), MaxDeliveryAttempts: attempts}}
}

func newSource(t *testing.T, client *gpubsub.Client, subscription string) *Source {
	s, err := New(Config{Client: client, Subscription: subscription, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	require.NoError(t, err)
	return s
}

func newPublisher(t *testing.T, client *gpubsub.Client) *Publisher {
	p, err := NewPublisher(PublisherConfig{Client: client})
	require.NoError(t, err)
	return p
}
