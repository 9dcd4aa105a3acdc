package servers

import (
	"errors"
	"flag"
	"testing"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// Unavailable skips a test whose prerequisite is missing, or fails it if CI=true. The reason
// should name the prerequisite and how to install it: make test lists it after the run.
func Unavailable(t testing.TB, reason string) {
	t.Helper()
	if checkout.CI() {
		t.Fatalf("%s (CI=true forbids skipping)", reason)
	}
	t.Skip(reason)
}

// Require checks an error from this package. It calls [Unavailable] if a program or shared server
// is missing or the platform is unsupported. Any other error fails the test.
func Require(t testing.TB, err error) {
	t.Helper()
	var program *MissingProgramError
	switch {
	case errors.Is(err, errLeftToAll):
		t.Skip(testmain.LeftToAll)
	case errors.Is(err, errShort):
		t.Skip(testmain.Short)
	case errors.As(err, &program):
		Unavailable(t, program.Error())
	case errors.Is(err, checkout.ErrNoServer), errors.Is(err, errNeedsUnix):
		Unavailable(t, err.Error())
	case err != nil:
		t.Fatal(err)
	}
}

// RequireProgram returns the path of an installed program, or calls [Unavailable].
func RequireProgram(t testing.TB, name string) string {
	t.Helper()
	path, err := Binary(name)
	Require(t, err)
	return path
}

// RequireShared returns the address of a shared server, or calls [Unavailable]. The variable is
// DATABASE_URL, AMQP_URL or KAFKA_BROKERS. With -short it always skips the test.
//
// Without a PostgreSQL, the first call starts a temporary one. If that fails, so does the test.
func RequireShared(t testing.TB, variable string) string {
	t.Helper()
	testmain.SkipIfShort(t)
	address, err := sharedAddress(t, variable)
	Require(t, err)
	return address
}

// runsTests reports whether this process runs tests. A test binary that TestMain turns into a helper does not.
func runsTests() bool { return testing.Testing() && flag.Parsed() }

func shortTest() bool { return runsTests() && testing.Short() }

var (
	errShort     = errors.New(testmain.Short)
	errNeedsUnix = errors.New("private servers need Linux or macOS; on Windows, use WSL")
	errLeftToAll = errors.New(testmain.LeftToAll)
)
