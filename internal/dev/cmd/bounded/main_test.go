//go:build linux

package main

import (
	"io"
	"math"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const unlimited = math.MaxInt

func TestExitCodeIsPreserved(t *testing.T) {
	t.Parallel()
	limit := usage{unlimited, unlimited, unlimited, unlimited}
	require.Equal(t, 0, run(exec.Command("/bin/sh", "-c", ":"), limit, io.Discard))
	require.Equal(t, 3, run(exec.Command("/bin/sh", "-c", "exit 3"), limit, io.Discard))
}

func TestCommandOverLimitIsStopped(t *testing.T) {
	t.Parallel()
	for name, limit := range map[string]usage{
		"memory":    {4, unlimited, unlimited, unlimited},
		"processes": {unlimited, 2, unlimited, unlimited},
		"files":     {unlimited, unlimited, 5, unlimited},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command("/bin/sh", "-c", `PATH=$PATH:/usr/bin:/bin; held=$(yes | head -c 8000000); cat | cat`)
			_, err := cmd.StdinPipe() // open until the shell has ended
			require.NoError(t, err)
			var log strings.Builder
			require.Equal(t, 1, run(cmd, limit, &log))
			require.Contains(t, log.String(), "stopping at")
		})
	}
}
