package servers

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// stopOrphan stops an unrecorded postmaster that uses the data directory, and removes a stale
// PID file, which would prevent startup if the PID has been reused. The caller holds the
// directory lock.
func (p *PostgreSQL) stopOrphan(ctx context.Context) error {
	path := filepath.Join(p.cluster(), "postmaster.pid")
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read PostgreSQL's pid file: %w", err)
	}
	first, _, _ := strings.Cut(string(content), "\n")
	pid, err := strconv.Atoi(strings.TrimSpace(first))
	runs := func() bool { return err == nil && strings.Contains(commandLine(ctx, pid), p.cluster()) }
	if runs() {
		if err := sendSignal(pid, syscall.SIGQUIT); err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("stop the orphaned PostgreSQL, process %d: %w", pid, err)
		}
		if !pollUntil(ctx, stopLimit, func() bool { return !runs() }) {
			return fmt.Errorf("the orphaned PostgreSQL, process %d, did not exit", pid)
		}
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove PostgreSQL's stale pid file: %w", err)
	}
	return nil
}
