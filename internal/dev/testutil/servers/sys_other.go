//go:build !unix

package servers

import (
	"os"
	"syscall"
)

// Every private server begins by locking its directory. On other systems that returns
// errNeedsUnix, so tests that start a server compile and are skipped.

type credential struct{}

func newSession(*credential) *syscall.SysProcAttr { return nil }
func sendSignal(int, syscall.Signal) error        { return errNeedsUnix }
func tryFlock(*os.File) error                     { return errNeedsUnix }
func ownedBy(os.FileInfo, *credential) bool       { return false }
func newCredential(_, _ uint32) *credential       { return nil }
func setOwner(string, *credential) error          { return errNeedsUnix }
