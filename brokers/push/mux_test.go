package push_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/push"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/runtest"
)

func TestMuxDoesNotSkipMessagesWhoseLoopSetsNoType(t *testing.T) {
	f := newFixture(t, push.Config{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	mux := consumer.Mux[pgx.Tx]{Handlers: map[string]consumer.Handler[pgx.Tx]{"paid": f.cfg.Handler}, Unknown: consumer.SkipUnknownAndUntyped}
	f.cfg.Handler = mux
	wait := f.start(ctx)
	m := runtest.Messages(1)[0]
	m.Type, m.Headers = "", consumer.Headers{{Key: "type", Value: []byte("paid")}}
	require.ErrorContains(t, f.src.Deliver(ctx, m), "Mux.Type")
	require.ErrorContains(t, wait(), "Mux.Type")

	handled := make(chan string, 1)
	f.handle = func(m *consumer.Message) error { handled <- m.ID; return nil }
	mux.Type = func(m *consumer.Message) string { return m.Headers.Get("type") }
	f.src = push.New(push.Config{})
	f.cfg.Source, f.cfg.Handler = f.src, mux
	f.start(ctx)
	require.NoError(t, f.src.Deliver(ctx, m))
	require.Len(t, handled, 1)
}
