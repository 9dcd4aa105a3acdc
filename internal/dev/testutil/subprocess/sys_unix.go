//go:build unix

package subprocess

import (
	"os/exec"
	"syscall"
)

func signal(cmd *exec.Cmd, s syscall.Signal) error {
	if cmd.SysProcAttr != nil && cmd.SysProcAttr.Setpgid {
		return syscall.Kill(-cmd.Process.Pid, s)
	}
	return cmd.Process.Signal(s)
}

// InOwnSession makes cmd start a session, and returns it. Linux shares the processors among sessions,
// and each connection to PostgreSQL is one, so many processes in the test's session stall for seconds.
// An interrupt of the test does not reach the process, which must exit when its standard input closes.
func InOwnSession(cmd *exec.Cmd) *exec.Cmd {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}
