package consumer

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLocalAndRemotePausesAreIndependent(t *testing.T) {
	t.Parallel()
	s := &pauseSwitch{streams: &streamSet{}}
	remote := pauseRequest{all: true, reason: "an operator paused it", topics: []string{"refunds"}}

	s.pause([]string{"orders"})
	s.setRemote(remote)
	require.Equal(t, []string{"orders", "refunds"}, s.topics())

	s.resume(nil)
	require.True(t, s.state.Load().coversAll(), "Resume ended the operator's pause")
	require.Equal(t, "an operator paused it", s.state.Load().reason)

	s.pause(nil)
	s.setRemote(pauseRequest{})
	require.True(t, s.state.Load().coversAll(), "the operator ended the program's pause")
	require.Equal(t, "Runner.Pause was called", s.state.Load().reason)

	s.resume(nil)
	require.Nil(t, s.state.Load())
}
