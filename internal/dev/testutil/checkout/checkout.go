// Package checkout locates the repository root and the server addresses saved by `make services`.
// It imports no client library, which keeps the examples quick to build.
package checkout

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

const (
	modulePath = "github.com/ackafter/ackafter"

	// EnvFile is the file, relative to the root of the module, in which
	// `make services` leaves the addresses of the servers it started.
	EnvFile = ".services/env"
)

// ErrNoServer means that a server address is neither in the environment nor in [EnvFile].
var ErrNoServer = errors.New("no server is running for this checkout")

// CI reports whether CI=true is set, which makes a missing prerequisite an error.
func CI() bool { return os.Getenv("CI") == "true" }

// Lookup returns the value of the named variable: from the environment, else
// from the file which `make services` writes.
func Lookup(name string) (string, error) {
	value, _ := syscall.Getenv(name) // unlike os.Getenv, this does not put the value into the key of go test's cache
	if !IsTemporary(name) {
		value = os.Getenv(name)
	}
	if value != "" {
		return value, nil
	}
	directory, err := os.Getwd()
	if err != nil {
		return "", fmt.Errorf("find the working directory: %w", err)
	}
	return lookupBelow(directory, name)
}

// lookupBelow reads the file of the module that contains directory.
func lookupBelow(directory, name string) (string, error) {
	missing := fmt.Errorf("%s is not set and %w: run `make services`, or set %s", name, ErrNoServer, name)
	root, err := Root(directory)
	if err != nil {
		return "", missing
	}
	content, err := os.ReadFile(filepath.Join(root, EnvFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", missing
	}
	if err != nil {
		return "", fmt.Errorf("read the addresses left by `make services`: %w", err)
	}
	for line := range strings.Lines(string(content)) {
		if key, value, found := strings.Cut(strings.TrimSpace(line), "="); found && key == name && value != "" {
			return value, nil
		}
	}
	return "", missing
}

// Root searches upward from directory for the repository root, skipping nested modules.
func Root(directory string) (string, error) {
	directory, err := filepath.Abs(directory)
	if err != nil {
		return "", err
	}
	for dir := directory; ; dir = filepath.Dir(dir) {
		content, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err == nil && declaresModule(content) {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", fmt.Errorf("no checkout of %s contains %s", modulePath, directory)
		}
	}
}

func declaresModule(goMod []byte) bool {
	lines := bufio.NewScanner(bytes.NewReader(goMod))
	for lines.Scan() {
		fields := strings.Fields(lines.Text())
		if len(fields) >= 2 && fields[0] == "module" {
			return fields[1] == modulePath
		}
	}
	return false
}

// TemporaryVariable lists the address variables of the servers that this checkout has started.
const TemporaryVariable = "ACKAFTER_TEMPORARY"

// IsTemporary reports whether the server in the named variable is one that this checkout has started. Its port differs
// after each start, which says nothing about a test's result.
func IsTemporary(name string) bool {
	return slices.Contains(strings.Fields(os.Getenv(TemporaryVariable)), name)
}

// MissingVariable returns the variable that explains why the named address variable is unset.
func MissingVariable(name string) string { return name + "_MISSING" }

// Missing returns the reason that a server could not be started, or "" if none was recorded.
func Missing(name string) string {
	reason, err := Lookup(MissingVariable(name))
	if err != nil {
		return ""
	}
	return reason
}
