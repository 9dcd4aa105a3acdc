package servers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// FileLock is an interprocess lock. The operating system releases it when its holder exits.
type FileLock struct {
	file *os.File
}

// errLocked means that the lock is already held, possibly by this process.
var errLocked = errors.New("locked by another process")

// TryLock acquires the lock at path without blocking. It returns false if the lock is held.
func TryLock(path string) (*FileLock, bool, error) {
	lock, err := tryLock(path)
	if errors.Is(err, errLocked) {
		return nil, false, nil
	}
	return lock, err == nil, err
}

// WaitLock blocks until it acquires the lock at path. It calls waiting once if the lock is held.
func WaitLock(ctx context.Context, path string, waiting func()) (*FileLock, error) {
	for first := true; ; first = false {
		lock, err := tryLock(path)
		if !errors.Is(err, errLocked) {
			return lock, err
		}
		if first {
			waiting()
		}
		if err := pause(ctx); err != nil {
			return nil, fmt.Errorf("wait for the lock %s: %w", path, err)
		}
	}
}

func tryLock(path string) (*FileLock, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("create the directory of a lock: %w", err)
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open a lock: %w", err)
	}
	if err := tryFlock(file); err != nil {
		file.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, errLocked
		}
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	// The previous holder may have removed the file after it was opened here. A lock on a
	// removed file excludes no other process.
	if !stillAt(file, path) {
		file.Close()
		return nil, errLocked
	}
	return &FileLock{file: file}, nil
}

func stillAt(file *os.File, path string) bool {
	opened, err := file.Stat()
	if err != nil {
		return false
	}
	current, err := os.Stat(path)
	return err == nil && os.SameFile(opened, current)
}

// Unlock removes the lock's file and releases the lock.
func (l *FileLock) Unlock() error {
	// Remove the file first, so that a process that has already opened it detects the removal.
	removeErr := os.Remove(l.file.Name())
	if errors.Is(removeErr, os.ErrNotExist) {
		removeErr = nil // The caller removed the whole directory.
	}
	return errors.Join(removeErr, l.file.Close())
}
