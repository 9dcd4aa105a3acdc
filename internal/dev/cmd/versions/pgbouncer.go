//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// errNotRun means that the machine lacks a server that this command does not install.
var errNotRun = errors.New("not run")

// findPgBouncer selects the program in PGBOUNCER, or else the installed one, if it has the wanted major and minor version.
// It starts nothing, because each test starts its own PgBouncer.
func findPgBouncer(want string) starter {
	return func(ctx context.Context, dir string) (string, func() error, error) {
		if program := os.Getenv("PGBOUNCER"); program != "" {
			if err := useAsPgBouncer(program, dir); err != nil {
				return "", nil, fmt.Errorf("PGBOUNCER: %w", err)
			}
		}
		version, err := programVersion(ctx, "pgbouncer")
		missing := errors.As(err, new(*servers.MissingProgramError))
		if missing || (err == nil && !strings.HasPrefix(version, want+".")) {
			return "", nil, fmt.Errorf("%w: it needs PgBouncer %s, in PGBOUNCER or the PATH", errNotRun, want)
		}
		return version, nil, err
	}
}

// useAsPgBouncer makes servers.Binary find program, which may have any name, through a link in dir.
func useAsPgBouncer(program, dir string) error {
	path, err := exec.LookPath(program)
	if err != nil {
		return err
	}
	path, err = filepath.Abs(path)
	if err != nil {
		return err
	}
	if err := os.Chmod(dir, 0o755); err != nil { // under root, PgBouncer runs as another user
		return err
	}
	setenv(servers.ProgramsVariable, dir)
	return os.Symlink(path, filepath.Join(dir, "pgbouncer"))
}
