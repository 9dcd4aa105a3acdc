//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// aptScript installs packages without starting their services. A policy-rc.d that exits with
// status 101 prevents the start.
const aptScript = `set -eu
policy=/usr/sbin/policy-rc.d
mark='# ackafter: temporary'
if [ ! -e "$policy" ] || grep -qxF "$mark" "$policy"; then
	trap 'rm -f "$policy"' EXIT
	trap 'exit 130' HUP INT TERM
	printf '#!/bin/sh\n%s\nexit 101\n' "$mark" >"$policy"
	chmod 755 "$policy"
fi
export DEBIAN_FRONTEND=noninteractive
install() {
	apt-get -q -y -o DPkg::Lock::Timeout=300 install --no-install-recommends "$@"
}
# The lists of packages may be missing or old.
install "$@" || { apt-get -q -o DPkg::Lock::Timeout=300 update && install "$@"; }
`

// extraPackages maps a name in -install to the programs it provides and the packages it needs.
func extraPackages(name string) (programs, packages []string) {
	switch name {
	case "postgresql":
		return postgreSQL{}.programs(), []string{name}
	case "rabbitmq-server":
		return rabbitMQ{}.programs(), []string{name}
	case "gcc": // for the race detector
		return []string{"gcc"}, []string{"gcc", "libc6-dev"}
	default:
		return []string{name}, []string{name}
	}
}

// install installs the programs of the native services and the packages in -install. Outside CI
// a failure is not an error: PostgreSQL falls back to embedded binaries, and tests that need
// another missing program are skipped.
func (p *provider) install(ctx context.Context, native []service) error {
	packages, err := p.missingPackages(native)
	if err != nil {
		return err
	}
	packages = append(packages, p.extra()...)
	err = p.aptInstall(ctx, slices.Clone(packages))
	if err == nil || checkout.CI() || ctx.Err() != nil {
		return err
	}
	p.logf("%v", err)
	if !slices.Contains(packages, "postgresql") {
		return nil
	}
	// If this fails too, starting the server reports how to install it.
	if err := p.useEmbeddedPostgreSQL(ctx); err != nil {
		p.logf("%v", err)
	}
	return nil
}

// useEmbeddedPostgreSQL downloads PostgreSQL once and selects it for this process and its children.
func (p *provider) useEmbeddedPostgreSQL(ctx context.Context) error {
	p.logf("using embedded PostgreSQL binaries")
	cmd := exec.CommandContext(ctx, "go", "run", ".", "-install")
	cmd.Dir = filepath.Join(p.root, "examples", "internal", "postgres")
	cmd.Stderr = p.progress
	cmd.Env = append(cmd.Environ(), "GOWORK=off")
	// The command cancels the download when its input closes. Wait closes the pipe.
	if _, err := cmd.StdinPipe(); err != nil {
		return err
	}
	dir, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("download PostgreSQL (MAVEN_REPOSITORY_URL selects a mirror): %w", err)
	}
	return os.Setenv(servers.ProgramsVariable, strings.TrimSpace(string(dir)))
}

// missingPackages returns the packages that provide the services' missing programs.
func (p *provider) missingPackages(services []service) ([]string, error) {
	var packages []string
	for _, s := range services {
		for _, program := range s.programs() {
			if _, err := servers.Binary(program); err != nil {
				var missing *servers.MissingProgramError
				if !errors.As(err, &missing) {
					return nil, err
				}
				packages = append(packages, missing.Package)
			}
		}
	}
	return packages, nil
}

// extra returns the packages in -install that are not installed.
func (p *provider) extra() []string {
	var packages []string
	for _, name := range p.packages {
		programs, required := extraPackages(name)
		if slices.ContainsFunc(programs, func(program string) bool { return !installed(program) }) {
			packages = append(packages, required...)
		}
	}
	return packages
}

func installed(program string) bool {
	_, err := servers.Binary(program)
	return err == nil
}

func (p *provider) aptInstall(ctx context.Context, packages []string) (err error) {
	if len(packages) == 0 {
		return nil
	}
	slices.Sort(packages)
	packages = slices.Compact(packages)
	names := strings.Join(packages, " ")
	prefix, err := rootPrefix(ctx)
	if err != nil {
		return fmt.Errorf("cannot install %s: %w", names, err)
	}
	lock, err := servers.WaitLock(ctx, filepath.Join(os.TempDir(), "ackafter-apt.lock"), func() {
		p.logf("waiting for another installation …")
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Unlock()) }()
	p.logf("installing %s with apt-get …", names)
	args := slices.Concat(prefix, []string{"/bin/sh", "-c", aptScript, "install"}, packages)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	// SIGKILL in the middle of an installation would leave a broken one.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("apt-get install %s: %w\n%s", names, err, lastLines(string(output), 20))
	}
	return nil
}

// rootPrefix returns what to put before a command that needs root.
func rootPrefix(ctx context.Context) ([]string, error) {
	if _, err := exec.LookPath("apt-get"); err != nil {
		return nil, errors.New("there is no apt-get on this machine")
	}
	if os.Geteuid() == 0 {
		return nil, nil
	}
	if err := exec.CommandContext(ctx, "sudo", "-n", "true").Run(); err != nil {
		return nil, errors.New("apt-get needs root, and sudo asks for a password or is missing")
	}
	return []string{"sudo", "-n"}, nil
}

func lastLines(text string, count int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-count):], "\n")
}
