// Package fleet runs a service as real processes on real brokers, for tests of what operators see and
// do. Each process is a copy of the test binary that runs an App, with the default settings
// except for delayed retries.
package fleet

import (
	"cmp"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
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

	// DatabaseURL and Schema default to those of the fleet.
	DatabaseURL, Schema string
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
type Process = subprocess.Process

// Start starts a process. The test's TestMain must call [Main].
func (f *Fleet) Start(spec Spec) *Process {
	spec.DatabaseURL = cmp.Or(spec.DatabaseURL, pgtest.URL(f.t))
	spec.Schema = cmp.Or(spec.Schema, f.Schema)
	encoded, err := json.Marshal(spec)
	require.NoError(f.t, err)
	cmd := subprocess.Self(f.t, specVariable+"="+string(encoded))
	return subprocess.Start(f.t, subprocess.InOwnSession(cmd))
}
