//go:build unix

package embeddedpg

import (
	"os/exec"
	"syscall"
)

// newProcessGroup keeps Ctrl-C from reaching cmd, because the caller needs its database to shut down.
// It starts a session too. Linux shares the processors among sessions, so initdb would otherwise compete
// with all the compilers of go test for one share.
func newProcessGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }
