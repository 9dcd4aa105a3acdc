//go:build unix

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// installer puts a server's programs into prefix/bin.
type installer func(ctx context.Context, prefix string) error

// installOnce returns where a target is installed. That is not in the user's cache: under root,
// PostgreSQL runs as another user, who may not enter root's home.
func installOnce(ctx context.Context, name string, install installer) (prefix string, err error) {
	root := filepath.Join(os.TempDir(), fmt.Sprint("ackafter-versions-", os.Getuid()))
	if err := os.MkdirAll(root, 0o755); err != nil {
		return "", err
	}
	if info, err := os.Lstat(root); err != nil || int(info.Sys().(*syscall.Stat_t).Uid) != os.Getuid() {
		return "", cmp.Or(err, fmt.Errorf("%s belongs to another user: remove it, or set TMPDIR", root))
	}
	prefix = filepath.Join(root, name)
	lock, err := servers.WaitLock(ctx, prefix+".lock", func() {})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lock.Unlock()) }()
	complete := filepath.Join(prefix, "complete")
	if _, err := os.Stat(complete); err == nil {
		return prefix, nil
	}
	fmt.Println("installing into", prefix)
	if err := os.RemoveAll(prefix); err != nil {
		return "", err
	}
	if err := install(ctx, prefix); err != nil {
		return "", err
	}
	return prefix, os.WriteFile(complete, nil, 0o644)
}

// conda installs a package of conda-forge.
func conda(spec string) installer {
	return func(ctx context.Context, prefix string) error {
		_, err := output(ctx, ".", "micromamba", "create", "--yes", "--prefix", prefix, "--override-channels", "--channel", "conda-forge", spec)
		return err
	}
}

// output runs a program in dir and includes its output in any error.
func output(ctx context.Context, dir, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	text, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", name, err, text)
	}
	return string(text), nil
}
