package outbox

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/restore/replay"
)

func TestEventsOfAReplayedMessageKeepItsTimeUnlessTheyAreDueAfterTheRestore(t *testing.T) {
	t.Parallel()
	now := time.Now().Truncate(time.Second).Add(time.Millisecond)
	cause := replay.Message{Time: now.Add(-time.Minute), Until: now, Timer: true}
	forwarded := consumer.Headers{{Key: replay.Header, Value: []byte("true")}}
	events := withContextHeaders(replay.With(t.Context(), cause), []Event{
		{Headers: forwarded},
		{Headers: forwarded, NotBefore: now.Add(time.Hour)},
	})
	require.EqualValues(t, consumer.Headers{{Key: replay.Header, Value: []byte(cause.Mark())}}, events[0].Headers)
	require.Empty(t, events[1].Headers)
	require.Equal(t, "true", forwarded.Get(replay.Header))
}
