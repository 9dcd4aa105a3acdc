package servers

import (
	"context"
	"errors"
	"os"
	"sync"
	"testing"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
	"github.com/ackafter/ackafter/internal/dev/testutil/embeddedpg"
)

const databaseVariable = "DATABASE_URL"

// temporaryServer is an embedded PostgreSQL that removes itself when this process ends.
type temporaryServer struct {
	url  string
	stop func() // never called, but it must stay reachable
}

// All tests of a package share one temporary server, and one copy of its programs.
var (
	startTemporary = sync.OnceValues(func() (temporaryServer, error) {
		url, stop, err := embeddedpg.Start(context.Background()) // the download and the start have their own timeouts
		return temporaryServer{url, stop}, err
	})
	embeddedPrograms = sync.OnceValues(embeddedpg.Programs)
)

// sharedAddress is like lookup, but starts a temporary server in place of a missing PostgreSQL. It does not
// in CI, which must test the server that it has chosen, or for a benchmark, which needs durable commits.
func sharedAddress(t testing.TB, variable string) (string, error) {
	address, lookupErr := lookup(variable)
	_, benchmark := t.(*testing.B)
	if variable != databaseVariable || !errors.Is(lookupErr, checkout.ErrNoServer) || checkout.CI() || benchmark {
		return address, lookupErr
	}
	server, err := startTemporary()
	if errors.Is(err, embeddedpg.ErrNoClone) { // a user's "go test all"
		return "", lookupErr
	}
	if err != nil {
		return "", err
	}
	return server.url, os.Setenv(databaseVariable, server.url) // for later calls, and for child processes
}
