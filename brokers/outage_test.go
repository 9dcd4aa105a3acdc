package brokers_test

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
)

func TestOutageWrapsItsCauseWithoutPrintingIt(t *testing.T) {
	t.Parallel()
	err := brokers.Outage(io.EOF, "%s has closed the connection", "mq:4222")
	require.EqualError(t, err, "mq:4222 has closed the connection")
	require.ErrorIs(t, err, consumer.ErrOutage)
	require.ErrorIs(t, err, io.EOF)
}
