// Package porttest finds a port for a process that a test is about to start.
package porttest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// Address returns a free address of the loopback interface, which no other test gets until t ends.
func Address(t testing.TB) string {
	t.Helper()
	address, release, err := servers.ReserveAddress()
	servers.Require(t, err)
	t.Cleanup(func() { require.NoError(t, release()) })
	return address
}
