package servers

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/ackafter/ackafter/internal/dev/testutil/embeddedpg"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// ProgramsVariable names a directory that Binary searches first.
const ProgramsVariable = "ACKAFTER_PROGRAMS"

// MissingProgramError reports that a program is not installed.
type MissingProgramError struct {
	// Program is the name of the missing program.
	Program string
	// Package is the Debian package that contains it.
	Package string
}

// Error names the missing program and the package to install.
func (e *MissingProgramError) Error() string {
	brew := cmp.Or(programs()[e.Program].brew, e.Package)
	return fmt.Sprintf("%s is not installed (apt install %s; brew install %s)", e.Program, e.Package, brew)
}

// program describes where a program is found, besides PATH.
type program struct {
	debian string
	brew   string // the Homebrew formula, if its name differs
	// directories are tried before PATH when preferred is true, else after it.
	directories []string
	preferred   bool
}

// programs lists the programs which this package runs.
func programs() map[string]program {
	postgresql := program{debian: "postgresql", directories: []string{
		"/usr/lib/postgresql/*/bin",                   // Debian
		"/usr/pgsql-*/bin",                            // Red Hat
		"/opt/homebrew/opt/postgresql@*/bin",          // macOS, Apple silicon
		"/usr/local/opt/postgresql@*/bin",             // macOS, Intel
		"/Applications/Postgres.app/Contents/*/*/bin", // macOS, Postgres.app
	}}
	// Debian's /usr/sbin/rabbitmq-server is a wrapper that switches to the
	// system user of the packaged service. The script behind it does not.
	rabbitmq := program{debian: "rabbitmq-server", brew: "rabbitmq", preferred: true, directories: []string{
		"/usr/lib/rabbitmq/bin", "/opt/homebrew/sbin", "/usr/local/sbin",
	}}
	return map[string]program{
		"initdb":          postgresql,
		"pg_basebackup":   postgresql,
		"pg_dump":         postgresql,
		"pg_restore":      postgresql,
		"postgres":        postgresql,
		"rabbitmq-server": rabbitmq,
		"epmd":            {debian: "erlang-base", brew: "erlang", directories: []string{"/opt/homebrew/bin", "/usr/lib/erlang/bin"}},
		// Unprivileged users often lack /usr/sbin in PATH.
		"pgbouncer": {debian: "pgbouncer", directories: []string{"/usr/sbin", "/opt/homebrew/bin"}},
		"java":      {debian: "openjdk-17-jre-headless", brew: "openjdk", directories: []string{"/opt/homebrew/opt/openjdk/bin"}},
		"psql":      {debian: "postgresql-client", brew: "libpq"},
		"mvn":       {debian: "maven", directories: []string{"/opt/homebrew/bin"}},
	}
}

// Binary returns the path of an installed program, or a *MissingProgramError. It searches PATH
// and, for servers, the usual installation directories.
//
// In make test and plain go test it finds only the programs of PostgreSQL, and [Require] leaves a test
// that needs another, such as a private broker, to make test-all. Plain go test falls back on the
// embedded PostgreSQL, which has only initdb and postgres.
func Binary(name string) (string, error) {
	known := programs()[name]
	if testmain.Quick() && known.debian != "postgresql" {
		return "", errLeftToAll
	}
	// RabbitMQ's start script runs erl from PATH.
	if _, err := exec.LookPath("erl"); err != nil && name == "rabbitmq-server" {
		return "", &MissingProgramError{Program: name, Package: known.debian}
	}
	if dir := os.Getenv(ProgramsVariable); dir != "" {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return path, nil
		}
	}
	if known.preferred {
		if path := newestIn(known.directories, name); path != "" {
			return path, nil
		}
	}
	if path, err := exec.LookPath(name); err == nil {
		return filepath.Abs(path)
	}
	if path := newestIn(known.directories, name); path != "" {
		return path, nil
	}
	if mayUseEmbedded(name) {
		dir, err := embeddedPrograms()
		if !errors.Is(err, embeddedpg.ErrNoClone) {
			return filepath.Join(dir, name), err
		}
	}
	return "", &MissingProgramError{Program: name, Package: cmp.Or(known.debian, name)}
}

func mayUseEmbedded(name string) bool {
	return testmain.Plain() && !shortTest() && (name == "initdb" || name == "postgres")
}

// newestIn returns the program in the first directory pattern that has it, of
// the highest version when several directories match.
func newestIn(patterns []string, name string) string {
	for _, pattern := range patterns {
		paths, err := filepath.Glob(filepath.Join(pattern, name))
		if err != nil {
			continue // The patterns are constants: this cannot happen.
		}
		slices.SortFunc(paths, func(a, b string) int { return version(b) - version(a) })
		for _, path := range paths {
			if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
				return path
			}
		}
	}
	return ""
}

// version returns the last number in the path of a program's directory: the
// major version for PostgreSQL, and something irrelevant for all others, which
// match one directory only.
func version(path string) int {
	digits := strings.FieldsFunc(filepath.Dir(path), func(r rune) bool { return r < '0' || r > '9' })
	if len(digits) == 0 {
		return 0
	}
	number, err := strconv.Atoi(digits[len(digits)-1])
	if err != nil {
		return 0
	}
	return number
}
