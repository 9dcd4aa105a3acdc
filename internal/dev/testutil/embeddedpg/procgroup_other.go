//go:build !unix

package embeddedpg

import "os/exec"

// newProcessGroup does nothing on this platform: Ctrl-C stops the database together with the caller.
func newProcessGroup(*exec.Cmd) {}
