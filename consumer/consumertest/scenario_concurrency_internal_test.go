package consumertest

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

// A twin without an ID would be set aside, and its scenario would pass without running the handler.
func TestTwinHasTheRunnersDefaultID(t *testing.T) {
	t.Parallel()
	var c consumer.Config[pgx.Tx]
	makeTwins(&c, func(*consumer.Message) bool { return true })
	id, err := c.MessageID(&consumer.Message{Headers: consumer.Headers{{Key: "message-id", Value: []byte("payment")}}})
	require.NoError(t, err)
	require.Equal(t, "payment"+twinSuffix, id)
}
