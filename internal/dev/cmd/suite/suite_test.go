//go:build unix

package main

import (
	"errors"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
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
		require.Equal(t, c.ok, strings.Contains(out.String(), " 0 failed"), name)
	}
}

func TestSummaryNamesTheFailedTests(t *testing.T) {
	t.Parallel()
	const events = `{"Action":"fail","Test":"TestA/pooled"}
{"Action":"fail","Test":"TestA"}
{"Action":"fail","Test":"TestB"}`
	var out strings.Builder
	sum := summary{out: &out}
	sum.add(result{dir: "p", events: []byte(events), err: errors.New("exit status 1")})
	require.False(t, sum.close())
	require.Contains(t, out.String(), "FAIL: p TestA TestB\n")
}

func TestSummaryListsTheLargestPackages(t *testing.T) {
	t.Parallel()
	sum := summary{out: io.Discard}
	for i, dir := range strings.Fields("a b c d e f g h i j k") {
		sum.add(result{dir: dir, cpu: time.Duration(i) * time.Second})
	}
	var out strings.Builder
	sum.out = &out
	sum.close()
	require.Regexp(t, `(?s)servers:\s+10\.0  k\n.* 1\.0  b\n\S`, out.String())
}

func TestRunWithoutATestFails(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	sum := summary{out: &out}
	sum.add(result{dir: "p", events: []byte(`{"Action":"pass"}`)})
	require.False(t, sum.close())
	require.Contains(t, out.String(), "no test has run")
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
	require.Contains(t, out.String(), "Left to make test-full: 1 slow tests\n")
}

func TestSummaryNamesWhatIsLeftToTheLongerRun(t *testing.T) {
	t.Parallel()
	const events = `{"Action":"output","Test":"TestB/pooled","Output":"    a_test.go:7: ` + testmain.LeftToAll + `\n"}
{"Action":"skip","Test":"TestB/pooled"}`
	var out strings.Builder
	sum := summary{out: &out, noSkips: true, quick: true}
	sum.add(result{dir: "inbox", events: []byte(events)})
	require.True(t, sum.close())
	require.Contains(t, out.String(), "a private broker, in inbox\n")
}

func TestSummaryNamesTheTestsThatLackTheHistory(t *testing.T) {
	t.Parallel()
	const events = `{"Action":"output","Test":"TestA","Output":"    a_test.go:7: ` + testmain.NoHistory + `\n"}
{"Action":"skip","Test":"TestA"}`
	var out strings.Builder
	sum := summary{out: &out, noSkips: true}
	sum.add(result{dir: "test/compat", events: []byte(events)})
	require.True(t, sum.close())
	require.Contains(t, out.String(), "SKIPPED: "+testmain.NoHistory+"\n\t1 in test/compat")
}

func TestPackagesArePathsOrARegularExpression(t *testing.T) {
	t.Parallel()
	const all = ". inbox inbox/internal outbox"
	for packages, want := range map[string]string{
		"":                 all,
		".":                all,
		"./...":            all,
		"./":               ".",
		"./inbox":          "inbox",
		"./inbox/":         "inbox",
		"./inbox/...":      "inbox inbox/internal",
		"./inbox ./outbox": "inbox outbox",
		"./in":             "",
		"^in":              "inbox inbox/internal",
	} {
		pattern, err := directoryPattern(packages)
		require.NoError(t, err)
		selected := slices.DeleteFunc(strings.Fields(all), func(dir string) bool { return !pattern.MatchString(dir) })
		require.Equal(t, want, strings.Join(selected, " "), packages)
	}
}

// A renamed package would otherwise leave make test without notice.
func TestNamedPackagesExist(t *testing.T) {
	t.Parallel()
	const root = "../../../.."
	modules, err := findModules(root)
	require.NoError(t, err)
	jobs, err := listPackages(t.Context(), root, modules)
	require.NoError(t, err)
	for _, dir := range slices.Concat(alsoQuick, heavy, slow) {
		require.True(t, slices.ContainsFunc(jobs, func(j job) bool { return j.dir == dir }), "%s has no tests", dir)
	}
}

func TestHeavyPackagesRunOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		jobs := []job{{dir: "a"}, {dir: "test/docs"}, {dir: "b"}, {dir: "test/e2e"}, {dir: "c"}, {dir: "test/inbox"}, {dir: "d"}}
		var mu sync.Mutex
		began := time.Now()
		starts := map[time.Duration][]string{}
		schedule(t.Context(), jobs, func(j job) {
			mu.Lock()
			starts[time.Since(began)] = append(starts[time.Since(began)], j.dir)
			mu.Unlock()
			time.Sleep(time.Second)
		})
		require.ElementsMatch(t, []string{"test/e2e", "test/inbox", "a"}, starts[0])
		require.ElementsMatch(t, []string{"test/docs", "b", "c"}, starts[time.Second])
		require.ElementsMatch(t, []string{"d"}, starts[2*time.Second])
	})
}

func TestWorkflowTestsEachPackageOnce(t *testing.T) {
	t.Parallel()
	const root = "../../../.."
	workflow, err := os.ReadFile(root + "/.github/workflows/parts.yml")
	require.NoError(t, err)
	parts := regexp.MustCompile(`(?m)^ +- '(.*)'$`).FindAllStringSubmatch(string(workflow), -1)
	modules, err := findModules(root)
	require.NoError(t, err)
	jobs, err := listPackages(t.Context(), root, modules)
	require.NoError(t, err)
	for _, j := range jobs {
		matches := 0
		for _, part := range parts {
			if regexp.MustCompile(part[1]).MatchString(j.dir) {
				matches++
			}
		}
		require.Equal(t, 1, matches, "the jobs that test %s", j.dir)
	}
}
