// Package fleet runs a service as real processes on real brokers, for tests of what operators see and
// do. Each process is a copy of the test binary that runs an App, with the default settings
// except for delayed retries.
package fleet

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/pgtest"
)

// specVariable holds the JSON form of a Spec in a process of the fleet.
const specVariable = "ACKAFTER_FLEET_PROCESS"

// Spec describes a process.
type Spec struct {
	// Subscriber is the name under which the process consumes Queue. Empty means that it has no consumer.
	Subscriber string
	Queue      Queue
	Handler    Handler
	MayBeIdle  bool
	// Dispatch runs a dispatcher for the default destination.
	Dispatch bool
	// Listen is the address at which the process serves its probes and metrics. Empty means none.
	Listen string

	DatabaseURL, Schema string // set by Start
}

// Fleet is a schema with a table ledger (subscriber, id), to which its processes book their messages.
type Fleet struct {
	*pgtest.DB
	t *testing.T
}

// New returns a fleet in db, without processes.
func New(t *testing.T, db *pgtest.DB) *Fleet {
	db.MustExec(t, "create table %s.ledger (subscriber text, id text)")
	return &Fleet{DB: db, t: t}
}

// Process is a running process. It is killed when the test ends.
type Process struct {
	t    *testing.T
	cmd  *exec.Cmd
	wait func() error
}

// Start starts a process. The test's TestMain must call [Main].
func (f *Fleet) Start(spec Spec) *Process {
	spec.DatabaseURL = pgtest.URL(f.t)
	spec.Schema = f.Schema
	encoded, err := json.Marshal(spec)
	require.NoError(f.t, err)
	program, err := os.Executable()
	require.NoError(f.t, err)

	var log bytes.Buffer
	cmd := exec.CommandContext(context.WithoutCancel(f.t.Context()), program)
	cmd.Env = append(os.Environ(), specVariable+"="+string(encoded))
	cmd.Stderr = &log
	_, err = cmd.StdinPipe() // the process exits when this closes, even if the test is killed
	require.NoError(f.t, err)
	require.NoError(f.t, cmd.Start())
	p := &Process{t: f.t, cmd: cmd, wait: sync.OnceValue(cmd.Wait)}
	f.t.Cleanup(func() {
		p.Kill()
		if f.t.Failed() {
			f.t.Logf("the process %d of %q logged:\n%.3000s", p.PID(), spec.Subscriber, &log)
		}
	})
	return p
}

// PID returns the process ID, as its heartbeats report it.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Kill ends the process with SIGKILL.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // fails only if it has ended
	_ = p.wait()
}

// Stop ends the process with SIGTERM, and requires a clean exit.
func (p *Process) Stop() {
	p.t.Helper()
	require.NoError(p.t, p.cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(p.t, p.wait())
}
