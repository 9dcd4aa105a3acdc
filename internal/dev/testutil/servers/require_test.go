package servers

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// outcomeRecorder records how a helper stops a test.
type outcomeRecorder struct {
	testing.TB
	outcome string
}

func (r *outcomeRecorder) Skip(...any)           { r.outcome = "skip"; runtime.Goexit() }
func (r *outcomeRecorder) Fatal(...any)          { r.outcome = "fail"; runtime.Goexit() }
func (r *outcomeRecorder) Fatalf(string, ...any) { r.Fatal() }

func TestRequireSkipsOnlyMissingPrerequisitesOutsideCI(t *testing.T) {
	t.Setenv(testmain.AllVariable, "1") // a quick run does not look for the program
	_, noProgram := Binary("no-such-program")
	_, noServer := checkout.Lookup("ACKAFTER_NO_SUCH_URL")
	require.EqualError(t, noProgram, "no-such-program is not installed (apt install no-such-program; brew install no-such-program)")
	for _, c := range []struct {
		err       error
		local, ci string
	}{
		{nil, "", ""},
		{fmt.Errorf("start: %w", noProgram), "skip", "fail"},
		{noServer, "skip", "fail"},
		{errors.New("the server crashed"), "fail", "fail"},
	} {
		for ci, want := range map[string]string{"": c.local, "true": c.ci} {
			t.Setenv("CI", ci)
			r := &outcomeRecorder{TB: t}
			var wg sync.WaitGroup
			wg.Go(func() { Require(r, c.err) })
			wg.Wait()
			require.Equal(t, want, r.outcome, "CI=%s: %v", ci, c.err)
		}
	}
}

func TestLookupNamesWhyAServerIsMissing(t *testing.T) {
	const variable, reason = "ACKAFTER_NO_SUCH_URL", "java is not installed"
	t.Setenv(checkout.MissingVariable(variable), reason)
	_, err := lookup(variable)
	require.EqualError(t, err, reason)
	require.ErrorIs(t, err, checkout.ErrNoServer)
}
