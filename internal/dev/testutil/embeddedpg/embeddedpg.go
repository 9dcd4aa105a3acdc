// Package embeddedpg starts a temporary PostgreSQL server for the examples and for plain go test. It runs
// the program examples/internal/postgres, whose own module keeps the downloader out of the library's go.mod.
package embeddedpg

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
)

// ErrNoClone means that the working directory is outside a clone, for example in the module cache.
var ErrNoClone = errors.New("the embedded PostgreSQL needs a clone of the repository")

// Start starts a server and returns its URL. ctx limits only the startup, and no goroutine remains after it.
//
// The server and its data are removed by stop, or when this process ends, even by SIGKILL. Keep stop
// reachable until then, because the garbage collector would otherwise close the pipe that keeps the server running.
func Start(ctx context.Context) (url string, stop func(), err error) {
	url, stop, err = start(ctx)
	if err != nil && ctx.Err() != nil {
		return "", nil, fmt.Errorf("start a temporary PostgreSQL: %w", context.Cause(ctx))
	}
	if err != nil {
		return "", nil, fmt.Errorf("cannot start a temporary PostgreSQL: %w\n"+
			"Set DATABASE_URL to a server of yours, such as postgres://user:password@localhost/postgres, "+
			"or MAVEN_REPOSITORY_URL to a mirror of Maven Central", err)
	}
	return url, stop, nil
}

func start(ctx context.Context) (url string, stop func(), err error) {
	cmd, input, err := command()
	if err != nil {
		return "", nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return "", nil, err
	}
	cmd.Stderr = cmd.Stdout // a buffer would need a goroutine, which the tests report as a leak
	if err := cmd.Start(); err != nil {
		return "", nil, err
	}
	stop = sync.OnceFunc(func() {
		_ = input.Close()
		_ = cmd.Wait() // its output explains a failure
	})
	keep := context.AfterFunc(ctx, stop)
	url, err = readURL(output)
	if !keep() {
		err = ctx.Err()
	}
	if err != nil {
		stop()
		return "", nil, err
	}
	return url, stop, nil
}

// readURL waits for the server's URL. If the output ends without one, it becomes the error.
func readURL(output io.Reader) (string, error) {
	var printed []string
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "postgresql://") {
			return lines.Text(), nil
		}
		printed = append(printed, lines.Text())
	}
	return "", errors.New(strings.TrimSuffix(strings.Join(printed, "\n"), "\nexit status 1"))
}

// Programs returns the directory in the user's cache that holds initdb and postgres. It downloads them if
// necessary, for at most two minutes.
func Programs() (string, error) {
	cmd, _, err := command("-install") // Output closes the input at the end
	if err != nil {
		return "", err
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	dir, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("cannot get the embedded PostgreSQL: %w\n%s"+
			"Install PostgreSQL, or set MAVEN_REPOSITORY_URL to a mirror of Maven Central", err, &stderr)
	}
	return strings.TrimSpace(string(dir)), nil
}

// command prepares the program, which cleans up and exits when its input closes.
func command(args ...string) (cmd *exec.Cmd, input io.Closer, err error) {
	root, err := checkout.Root(".")
	if err != nil {
		return nil, nil, ErrNoClone
	}
	dir := filepath.Join(root, "examples", "internal", "postgres")
	if _, err := os.Stat(dir); err != nil {
		return nil, nil, ErrNoClone
	}
	cmd = exec.Command("go", append([]string{"run", "."}, args...)...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "GOWORK=off")
	newProcessGroup(cmd)
	input, err = cmd.StdinPipe()
	return cmd, input, err
}
