package servers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
)

// watchdogScript waits for a line. The end of its input instead of a line
// means that the process which started the server is dead.
//
// Linux has PR_SET_PDEATHSIG for this, but it fires when the thread that
// started the child ends, and in Go a thread may end at any time.
const watchdogScript = `read -r _ || kill -s "$1" -- "$2"`

// removalScript is like watchdogScript, but removes a directory. It does so twice, because the server may
// still create files while it exits.
const removalScript = `read -r _ || { rm -rf -- "$1"; sleep 2; rm -rf -- "$1"; }`

// watchdog is a small shell that ends a server, or removes its data, when this process dies, be it
// by SIGKILL.
type watchdog struct {
	cmd   *exec.Cmd
	input io.WriteCloser
}

// startWatchdog guards a process, or a process group by its negative number.
func startWatchdog(ctx context.Context, target int, signal syscall.Signal) (*watchdog, error) {
	return startScript(ctx, watchdogScript, signalName(signal), strconv.Itoa(target))
}

func startScript(ctx context.Context, script string, args ...string) (*watchdog, error) {
	cmd := exec.CommandContext(context.WithoutCancel(ctx), "/bin/sh", append([]string{"-c", script, "ackafter-watchdog"}, args...)...)
	cmd.Dir = "/" // It must not keep the caller's directory busy.
	cmd.SysProcAttr = newSession(nil)
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, fmt.Errorf("create the pipe of a watchdog: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(fmt.Errorf("start a watchdog: %w", err), input.Close())
	}
	return &watchdog{cmd: cmd, input: input}, nil
}

// EndGroupWithThisProcess makes a process group get SIGTERM when this process
// dies, be it by SIGKILL. Call release when the group has ended.
func EndGroupWithThisProcess(ctx context.Context, group int) (release func() error, err error) {
	w, err := startWatchdog(ctx, -group, syscall.SIGTERM)
	if err != nil {
		return nil, err
	}
	return w.release, nil
}

// release stops the watchdog without signaling the server. It does nothing if w is nil.
func (w *watchdog) release() error {
	if w == nil {
		return nil
	}
	_, writeErr := io.WriteString(w.input, "\n")
	if errors.Is(writeErr, syscall.EPIPE) {
		writeErr = nil // The watchdog has already exited.
	}
	waitErr := w.cmd.Wait()
	if _, ok := errors.AsType[*exec.ExitError](waitErr); ok {
		waitErr = nil // How it ended does not matter.
	}
	return errors.Join(writeErr, waitErr)
}

// signalName returns the name that the shell's kill knows: QUIT for SIGQUIT.
func signalName(signal syscall.Signal) string {
	names := map[syscall.Signal]string{
		syscall.SIGQUIT: "QUIT", syscall.SIGKILL: "KILL", syscall.SIGTERM: "TERM", syscall.SIGINT: "INT",
	}
	if name, ok := names[signal]; ok {
		return name
	}
	return strings.ToUpper(signal.String())
}
