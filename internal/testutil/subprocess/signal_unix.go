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
