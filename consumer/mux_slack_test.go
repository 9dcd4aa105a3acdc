package consumer_test

import (
	"context"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

func TestSlackInteractionFallsBackToTheEmptyType(t *testing.T) {
	t.Parallel()
	var routes []string
	mux := consumer.Mux[*Tx]{Handlers: map[string]consumer.Handler[*Tx]{}, Unknown: consumer.SkipUnknown}
	for _, typ := range []string{"", "shortcut"} {
		mux.Handlers[typ] = handler(func(_ context.Context, _ *Tx, m *message) error {
			routes = append(routes, m.Type+" to "+typ)
			return nil
		})
	}
	deliver := func(typ, payload string) {
		require.NoError(t, mux.Handle(t.Context(), nil, &message{Type: typ, Body: []byte("payload=" + url.QueryEscape(payload))}))
	}

	deliver("shortcut", `{"type":"shortcut"}`)
	deliver("block_actions", `{"type":"block_actions"}`)
	deliver("push", `{"ref":"main"}`) // GitHub sends such forms too

	require.Equal(t, []string{"shortcut to shortcut", "block_actions to "}, routes)
}
