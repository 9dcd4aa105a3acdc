package kafka_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/segmentio/kafka-go/sasl"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// bearer is the mechanism of docs/kafka.md.
type bearer func(ctx context.Context) (token string, err error)

func (bearer) Name() string { return "OAUTHBEARER" }

func (b bearer) Start(ctx context.Context) (sasl.StateMachine, []byte, error) {
	token, err := b(ctx)
	return b, []byte("n,,\x01auth=Bearer " + token + "\x01\x01"), err
}

func (bearer) Next(_ context.Context, rejection []byte) (done bool, response []byte, err error) {
	if len(rejection) > 0 {
		return false, []byte{1}, nil
	}
	return true, nil, nil
}

const tokenLifetime = 5 * time.Second

// newToken returns an unsigned JWT. Kafka's default validator accepts one, but checks its expiry.
func newToken(context.Context) (string, error) {
	encode := base64.RawURLEncoding.EncodeToString
	claims := fmt.Appendf(nil, `{"sub":"billing","exp":%.3f}`, float64(time.Now().Add(tokenLifetime).UnixMilli())/1000)
	return encode([]byte(`{"alg":"none"}`)) + "." + encode(claims) + ".", nil
}

// Events flow while tokens are renewed, while an expired one is reused, and while their issuer is
// unavailable. Each is stored once and in order, and no failure uses up an attempt.
func (b *privateBroker) testExpiringTokens(t *testing.T) {
	topic := kafkatest.New(t, b.server.Brokers(), 1)
	var issuer atomic.Pointer[bearer]
	setIssuer := func(f bearer) { issuer.Store(&f) }
	fetchToken := func(ctx context.Context) (string, error) { return (*issuer.Load())(ctx) }
	publisher, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: []string{b.oauth}, SASL: bearer(fetchToken)})
	require.NoError(t, err)
	defer publisher.Close()
	config := topic.Defaults()
	config.Brokers = []string{b.oauth}
	config.SASL = bearer(newToken)
	w := kafkatest.Start(t, config)

	published := 0
	publish := func() error {
		id := strconv.Itoa(published)
		err := errors.Join(publisher.Publish(t.Context(), []*consumer.Message{{ID: id, Topic: topic.Name, Body: []byte(id)}})...)
		if err != nil {
			require.True(t, errors.Is(err, consumer.ErrOutage) || errors.Is(err, brokers.ErrBackPressure), "%v", err)
			return err
		}
		w.Want(id)
		published++
		return nil
	}

	setIssuer(newToken)
	poll.Until(t, "the broker has loaded its validator", func() bool { return publish() == nil })
	began := time.Now()
	poll.Until(t, "the first token has expired", func() bool {
		require.NoError(t, publish())
		return time.Since(began) > tokenLifetime+time.Second
	})

	cached, err := newToken(t.Context())
	require.NoError(t, err)
	setIssuer(func(context.Context) (string, error) { return cached, nil })
	poll.Until(t, "the cached token has expired", func() bool { return publish() != nil })
	require.ErrorContains(t, publish(), "do not accept the token")

	setIssuer(func(context.Context) (string, error) { return "", errors.New("the issuer is unavailable") })
	require.ErrorContains(t, publish(), "the issuer is unavailable")

	setIssuer(newToken)
	require.NoError(t, publish())
	require.NoError(t, publish())
	t.Logf("%d events", published)
}
