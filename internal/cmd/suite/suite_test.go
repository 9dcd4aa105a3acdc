//go:build unix

package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/testmain"
)

func TestSummaryPrintsOnlyFailures(t *testing.T) {
	t.Parallel()
	const (
		passes = `{"Action":"output","Test":"TestA","Output":"chatter"}` + "\n" + `{"Action":"pass","Test":"TestA"}` + "\n"
		says   = `{"Action":"output","Test":"TestB","Output":"the reason"}` + "\n"
	)
	exit := errors.New("exit status 1")
	for name, c := range map[string]struct {
		events      string
		err         error
		noSkips, ok bool
	}{
		"all pass":         {ok: true},
		"a test fails":     {events: says + `{"Action":"fail","Test":"TestB"}`, err: exit},
		"a test hangs":     {events: says, err: exit},
		"go itself fails":  {events: "go: the reason", err: exit},
		"a skip":           {events: says + `{"Action":"skip","Test":"TestB"}`, ok: true},
		"a forbidden skip": {events: says + `{"Action":"skip","Test":"TestB"}`, noSkips: true},
	} {
		var out strings.Builder
		sum := summary{out: &out, noSkips: c.noSkips}
		sum.add(result{dir: "p", events: []byte(passes + c.events), err: c.err})
		require.Equal(t, c.ok, sum.close(), name)
		require.Equal(t, !c.ok, strings.Contains(out.String(), "the reason"), name)
		require.NotContains(t, out.String(), "chatter", name)
	}
}

func TestSummaryPrintsARaceThatIsAttributedToAPassingTest(t *testing.T) {
	t.Parallel()
	const events = `{"Action":"output","Test":"TestA","Output":"WARNING: DATA RACE"}
{"Action":"pass","Test":"TestA"}
{"Action":"fail","Test":"TestB"}`
	var out strings.Builder
	sum := summary{out: &out}
	sum.add(result{dir: "p", events: []byte(events), err: errors.New("exit status 1")})
	require.Contains(t, out.String(), "WARNING: DATA RACE")
}

func TestSummaryGroupsSkipsByReason(t *testing.T) {
	t.Parallel()
	const skip = `{"Action":"output","Test":"TestA","Output":"    a_test.go:7: install x\n"}
{"Action":"output","Test":"TestA","Output":"--- SKIP: TestA\n"}
{"Action":"skip","Test":"TestA"}`
	var out strings.Builder
	sum := summary{out: &out}
	for _, dir := range []string{"q", "p", "q"} {
		sum.add(result{dir: dir, events: []byte(skip)})
	}
	require.True(t, sum.close())
	require.Contains(t, out.String(), "SKIPPED: install x\n\t3 in p, q\n")
}

func TestSummaryAllowsTestsThatAreLeftToTheFullRun(t *testing.T) {
	t.Parallel()
	const skip = `{"Action":"output","Test":"TestA","Output":"    a_test.go:7: ` + testmain.LeftToFull + `\n"}
{"Action":"skip","Test":"TestA"}`
	var out strings.Builder
	sum := summary{out: &out, noSkips: true}
	sum.add(result{dir: "p", events: []byte(skip)})
	require.True(t, sum.close())
	require.Contains(t, out.String(), "1 slow tests are left to make test-full\n")
}

func TestPackagesOfAllModulesAreFound(t *testing.T) {
	t.Parallel()
	dirs, err := packages(t.Context(), "../../..")
	require.NoError(t, err)
	require.Equal(t, "test/e2e", dirs[0])
	require.Subset(t, dirs, []string{"consumer", "test/interop/model", "bench"})
}
