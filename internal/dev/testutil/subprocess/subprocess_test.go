//go:build unix

package subprocess_test

import (
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

func TestInputOutputAndExitCode(t *testing.T) {
	t.Parallel()
	var lines []string
	cmd := exec.Command("/bin/sh", "-c", `echo ready >&2; read name; printf 'hello, '; echo "$name"; echo bye; exit 3`)
	cmd.Stdout = subprocess.Lines(func(line string) { lines = append(lines, line) })
	p := subprocess.Start(t, cmd)
	p.AwaitOutput("ready")
	p.Send("world")
	require.Equal(t, 3, p.ExitCode())
	require.Equal(t, []string{"hello, world", "bye"}, lines)
}

func TestProcessGroupEndsWithItsTest(t *testing.T) {
	t.Parallel()
	var p *subprocess.Process
	t.Run("start", func(t *testing.T) {
		cmd := exec.Command("/bin/sh", "-c", "(echo ready; sleep 9; echo survived) & wait")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		p = subprocess.Start(t, cmd)
		p.AwaitOutput("ready")
	})
	require.EqualError(t, p.Wait(), "signal: killed")
	require.Equal(t, "ready\n", p.Output())
}
