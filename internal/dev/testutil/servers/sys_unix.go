//go:build unix

package servers

import (
	"os"
	"syscall"
)

type credential = syscall.Credential

// newSession returns attributes that start a process in a new session, as the given user if any.
func newSession(as *credential) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Credential: as}
}

func sendSignal(pid int, signal syscall.Signal) error { return syscall.Kill(pid, signal) }

func tryFlock(file *os.File) error {
	return syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
}

func ownedBy(info os.FileInfo, as *credential) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Uid == as.Uid
}

func newCredential(uid, gid uint32) *credential { return &credential{Uid: uid, Gid: gid} }

func setOwner(path string, as *credential) error { return os.Lchown(path, int(as.Uid), int(as.Gid)) }
