package brokerlog

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestProblemEndsWithASuccessOrAfterKeep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &Problem{Keep: time.Minute}
		require.True(t, p.Record(io.EOF, false))
		require.False(t, p.Record(io.EOF, false))
		time.Sleep(time.Minute)
		require.ErrorIs(t, p.Err(), io.EOF)
		time.Sleep(time.Second)
		require.NoError(t, p.Err())

		require.True(t, p.Record(io.EOF, false))
		require.False(t, p.Record(nil, false))
		require.NoError(t, p.Err())
		require.True(t, p.Record(io.EOF, false))
	})
}
