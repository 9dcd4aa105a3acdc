// Package subprocess runs child processes in tests. A process does not outlive its test, and a
// failed test shows what its processes printed.
package subprocess

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

const (
	// exitTimeout bounds [Process.Wait].
	exitTimeout = 2 * time.Minute
	// pipeTimeout bounds the wait for output that a descendant of an exited process keeps open.
	pipeTimeout = 10 * time.Second
	// shownBytes is how much of the end of the output a failed test shows.
	shownBytes = 4000
)

// Self returns a command that runs the test binary with additional environment variables, by which
// TestMain recognizes a child process.
func Self(t testing.TB, environment ...string) *exec.Cmd {
	t.Helper()
	program, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(program)
	cmd.Env = append(os.Environ(), environment...)
	return cmd
}

// Build compiles the main package pkg in the module of directory, and returns the program's path.
// It has no timeout, because an empty build cache can take minutes. Call it before any deadline starts.
func Build(t testing.TB, directory, pkg string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "program")
	output, err := exec.CommandContext(t.Context(), "go", "build", "-C", directory, "-ldflags=-s", "-o", program, pkg).CombinedOutput()
	require.NoError(t, err, "%s", output)
	return program
}

// Process is a child process. Its methods are safe for concurrent use, but those that can fail the
// test belong in the test's goroutine.
type Process struct {
	t      testing.TB
	cmd    *exec.Cmd
	stdin  io.Writer
	output buffer
	exited chan struct{}
	err    error // valid once exited is closed
}

// Start starts cmd, and kills it when the test ends. A nil Stdout or Stderr goes to
// [Process.Output]. A nil Stdin is a pipe, which closes even if the test binary is killed.
// If cmd has its own process group, signals go to the whole group.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p := &Process{t: t, cmd: cmd, exited: make(chan struct{})}
	if cmd.Stdout == nil {
		cmd.Stdout = &p.output
	}
	if cmd.Stderr == nil {
		cmd.Stderr = &p.output
	}
	if cmd.Stdin == nil {
		stdin, err := cmd.StdinPipe()
		require.NoError(t, err)
		p.stdin = stdin
	}
	cmd.WaitDelay = pipeTimeout
	require.NoError(t, cmd.Start())
	go func() {
		defer close(p.exited)
		p.err = cmd.Wait()
	}()
	t.Cleanup(func() {
		p.Kill()
		if output := p.Output(); t.Failed() && output != "" {
			t.Logf("the output of process %d (%s) ends with:\n%s", p.PID(), filepath.Base(cmd.Path), output[max(0, len(output)-shownBytes):])
		}
	})
	return p
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Output returns what the process has printed so far.
func (p *Process) Output() string { return p.output.String() }

// Exited returns a channel that is closed once the process has exited and its output is complete.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Send writes a line to the standard input.
func (p *Process) Send(line string) {
	p.t.Helper()
	_, err := fmt.Fprintln(p.stdin, line)
	require.NoError(p.t, err)
}

// Await is like [poll.Until], but fails at once if the process exits before done returns true.
func (p *Process) Await(what string, done func() bool) {
	p.t.Helper()
	poll.Until(p.t, what, func() bool {
		select {
		case <-p.exited:
			require.True(p.t, done(), "the process exited (%v) before %s", p.cmd.ProcessState, what)
			return true
		default:
			return done()
		}
	})
}

// AwaitOutput waits until the output contains text.
func (p *Process) AwaitOutput(text string) {
	p.t.Helper()
	p.Await(fmt.Sprintf("the output %q", text), func() bool { return strings.Contains(p.Output(), text) })
}

// Signal sends a signal to the process, which must be running.
func (p *Process) Signal(s syscall.Signal) {
	p.t.Helper()
	require.NoError(p.t, signal(p.cmd, s))
}

// Kill sends SIGKILL and waits for the exit. The process may have exited already.
func (p *Process) Kill() {
	_ = signal(p.cmd, syscall.SIGKILL)
	<-p.exited
}

// Stop sends SIGTERM, and requires exit code 0.
func (p *Process) Stop() {
	p.t.Helper()
	p.Signal(syscall.SIGTERM)
	require.NoError(p.t, p.Wait())
}

// Wait returns the result of [exec.Cmd.Wait]. It fails the test if the process does not exit in two minutes.
func (p *Process) Wait() error {
	p.t.Helper()
	select {
	case <-p.exited:
	case <-time.After(exitTimeout):
		p.t.Fatalf("process %d is still running after %v", p.PID(), exitTimeout)
	}
	return p.err
}

// ExitCode is like [Process.Wait], but returns the exit code, which is -1 after a signal.
func (p *Process) ExitCode() int {
	p.t.Helper()
	var exit *exec.ExitError
	if err := p.Wait(); !errors.As(err, &exit) {
		require.NoError(p.t, err)
	}
	return p.cmd.ProcessState.ExitCode()
}
