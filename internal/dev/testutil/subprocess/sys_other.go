//go:build !unix

package subprocess

import (
	"os/exec"
	"syscall"
)

func signal(cmd *exec.Cmd, s syscall.Signal) error { return cmd.Process.Signal(s) }

// InOwnSession returns cmd. Only Unix has sessions.
func InOwnSession(cmd *exec.Cmd) *exec.Cmd { return cmd }
