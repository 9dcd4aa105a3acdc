package servers

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// initialize creates the database cluster if necessary and reports whether it did.
func (p *PostgreSQL) initialize(ctx context.Context) (fresh bool, err error) {
	switch content, err := os.ReadFile(filepath.Join(p.cluster(), "PG_VERSION")); {
	case err == nil:
		return false, p.checkVersion(ctx, strings.TrimSpace(string(content)))
	case !errors.Is(err, fs.ErrNotExist):
		return false, fmt.Errorf("read the version of the data: %w", err)
	}
	return true, p.create(ctx)
}

func (p *PostgreSQL) create(ctx context.Context) error {
	// Use a temporary name so that a crash of initdb leaves no partial cluster.
	unfinished := p.cluster() + ".new"
	if err := errors.Join(os.RemoveAll(unfinished), os.RemoveAll(p.cluster())); err != nil {
		return fmt.Errorf("remove an unfinished cluster: %w", err)
	}
	// --no-sync: a test cluster need not survive a power failure.
	name := "initdb"
	args := []string{"--username=postgres", "--auth=trust", "--encoding=UTF8", "--locale=" + linguisticLocale(ctx), "--no-sync"}
	if p.config.Primary != "" {
		name = "pg_basebackup"
		args = []string{"--dbname=postgres://postgres@" + p.config.Primary, "--write-recovery-conf", "--checkpoint=fast", "--no-sync"}
	}
	program, err := Binary(name)
	if err != nil {
		return err
	}
	output, err := p.command(ctx, program, append(args, "--pgdata="+unfinished)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", name, err, strings.TrimSpace(string(output)))
	}
	if err := os.Rename(unfinished, p.cluster()); err != nil {
		return fmt.Errorf("name the new cluster: %w", err)
	}
	return nil
}

// linguisticLocale returns the locale of the usual images and hosted servers if the machine has it, and otherwise "C".
// The two differ in the order of text, and in the case of letters beyond ASCII.
func linguisticLocale(ctx context.Context) string {
	installed, _ := exec.CommandContext(ctx, "locale", "-a").Output() // without that program, only C is certain
	for name := range strings.FieldsSeq(string(installed)) {
		if name == "en_US.utf8" || name == "en_US.UTF-8" {
			return name
		}
	}
	return "C"
}

// checkVersion detects data from another major version. The server's own error gives no remedy.
func (p *PostgreSQL) checkVersion(ctx context.Context, data string) error {
	postgres, err := Binary("postgres")
	if err != nil {
		return err
	}
	output, err := p.command(ctx, postgres, "--version").Output()
	if err != nil {
		return fmt.Errorf("ask postgres for its version: %w", err)
	}
	// For example "postgres (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)".
	fields := strings.Fields(string(output))
	if len(fields) < 3 {
		return fmt.Errorf("read the version of postgres: %q", output)
	}
	if major, _, _ := strings.Cut(fields[2], "."); major != data {
		return fmt.Errorf("the data in %s are of PostgreSQL %s, but PostgreSQL %s is installed: run `make services-down`, or remove the directory", p.instance.dir, data, major)
	}
	return nil
}
