//go:build unix

package embeddedpg

import (
	"os/exec"
	"syscall"
)

// newProcessGroup keeps Ctrl-C from reaching cmd, because the caller needs its database to shut down.
func newProcessGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }
