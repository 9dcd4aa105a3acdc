package compat

import (
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// testedPackages have the previous release's tests of its examples and its manual. Those that generate load or have
// large dependencies are only type-checked.
func testedPackages() []string {
	usual := []string{"test/docs", "examples/quickstart", "examples/saga", "examples/shop", "examples/kafka-worker", "examples/rabbitmq-worker"}
	return testmain.Size(usual, append(usual, "examples/drills", "test/saga"))
}

// skippedTests check the repository instead of the library, repeat the type check, or generate load.
var skippedTests = []string{
	"TestGoBlocksCompile", "TestBlockFilesCompile", "TestExamplesCompileOutsideTheirPackages", "TestCodeToCopyImportsNothingInternal",
	"TestNamesInTheDocumentationExist", "TestDocumentedTestsExist", "TestEveryExampleIsListedWithItsCommand", "TestLinksResolve", "TestPagesNamedInSourcesExist",
	"TestEveryGuaranteeHasATest", "TestEveryPromiseLinksToItsTest", "TestPathOfAMessageLinksToItsFunctions",
	"TestMethodsOfAFailedAttemptExist", "TestPersonalDataPageNamesEveryTable", "TestProgramOfPackageConsumerAppliesPaymentsOnce",
	"TestShopSurvivesKills",
}

// slowTests install the library into a new module, or start a broker. They are left to make test-full.
var slowTests = []string{
	"TestTutorial", "TestTutorialWithABroker", "TestREADMECommandsBookAPayment", "TestBrokerGuideCommands",
	"TestShovelReturnsDeadLettersWithTheirRoutingKeys", "TestReplacingALiveQueue",
}

func TestDocumentedProgramsOfThePreviousReleaseCompile(t *testing.T) {
	t.Parallel()
	testmain.SkipIfShort(t)
	breaks := newChecker(t, upgraded(t)).breaks()
	if len(breaks) > 0 {
		t.Fatalf("undo these breaks, or add an upgrade step to CHANGELOG.md and its edit to upgradeEdits:\n%s", strings.Join(breaks, "\n"))
	}
}

func TestDocumentedProgramsOfThePreviousReleasePass(t *testing.T) {
	t.Parallel()
	amqpURL, err := servers.AMQPURL()
	servers.Require(t, err)
	environment := append(os.Environ(), "DATABASE_URL="+pgtest.URL(t), "AMQP_URL="+amqpURL, "KAFKA_BROKERS="+strings.Join(kafkatest.Brokers(t), ","),
		"ACKAFTER_ALL=1", "ACKAFTER_FULL=", "GOWORK=off")

	dir := t.TempDir()
	files := upgraded(t)
	skipped := skippedTests
	if !testmain.Full() {
		skipped = slices.Concat(skipped, slowTests)
	}
	today := readTree(t, os.DirFS(root), func(name string) bool { return !isLibrary(name) })
	var packages, tests []string
	for _, name := range testedPackages() {
		changed := slices.DeleteFunc(files.changedTests(t, today, name), func(test string) bool { return slices.Contains(skipped, test) })
		t.Logf("%s: the tests that differ from today's are %v", name, changed)
		if len(changed) > 0 {
			packages = append(packages, "./"+name)
			tests = append(tests, changed...)
		}
	}
	if len(tests) == 0 {
		return
	}
	args := []string{"test", "-C", dir, "-trimpath", "-vet=off", "-ldflags=-s", "-count=1", "-parallel=8", "-timeout=9m", "-run=^(" + strings.Join(tests, "|") + ")$"}
	for name, f := range files {
		require.NoError(t, os.MkdirAll(filepath.Join(dir, path.Dir(name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(f.text), 0o600))
	}
	cmd := exec.CommandContext(t.Context(), "go", append(args, packages...)...)
	cmd.Env = environment
	output, err := cmd.CombinedOutput()
	t.Logf("%s", output)
	require.NoError(t, err, "undo the break, or add an upgrade step to CHANGELOG.md and its edit to upgradeEdits")
}

// upgraded returns the library of this checkout, with the edited manual, examples and tests of the previous release.
func upgraded(t *testing.T) tree {
	t.Helper()
	files := readTree(t, archive(t, previous), func(name string) bool { return !isLibrary(name) })
	maps.Copy(files, readTree(t, os.DirFS(root), isLibrary))
	files.followMoves()
	files.markBlocks(t)
	changelog, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	require.NoError(t, err)
	files.apply(t, upgradeSteps(string(changelog)), upgradeEdits, testEdits)
	return files
}
