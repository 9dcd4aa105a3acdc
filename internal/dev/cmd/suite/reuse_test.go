//go:build unix

package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyADevelopersRunReusesResults(t *testing.T) {
	t.Setenv("CI", "")
	t.Setenv("ACKAFTER_FULL", "")
	require.True(t, options{all: true, testFlags: []string{"-race", "-v"}}.mayReuse())
	require.False(t, options{}.mayReuse())
	require.False(t, options{all: true, testFlags: []string{"-count=1"}}.mayReuse())
	require.False(t, options{all: true, testFlags: []string{"-run", "Order"}}.mayReuse())
	t.Setenv("CI", "true")
	require.False(t, options{all: true}.mayReuse())
	t.Setenv("CI", "")
	t.Setenv("ACKAFTER_FULL", "1")
	require.False(t, options{all: true}.mayReuse())
}

func TestResultIsReusedOnlyIfNothingHasChanged(t *testing.T) {
	t.Chdir(t.TempDir())
	write := func(name, text string) {
		require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o700))
		require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
		require.NoError(t, os.Chtimes(name, time.Time{}, time.Now().Add(-time.Minute))) // go test distrusts a new file
	}
	const product = "package p\nimport _ \"embed\"\n//go:embed 001.sql\nvar Migration string\n"
	write("go.mod", "module example.com/p\ngo 1.27\n")
	write("p/p.go", product)
	write("p/001.sql", "create table a ()")
	write("guide.md", "right")
	write("p/p_test.go", `package p
		import ("os"; "testing")
		func TestProduct(t *testing.T) { t.Log(Migration) }
		func TestPage(t *testing.T) {
			if text, _ := os.ReadFile("../guide.md"); string(text) != "right" { t.Fail() }
		}`)
	servers := time.Now().Format("150405.000000000") // an earlier run of this test has filled the same cache
	run := func() totals {
		sum := &summary{out: t.Output()}
		sum.add((&runner{fingerprint: servers}).test(t.Context(), job{module: ".", dir: "p"}))
		return sum.totals
	}
	requireOneRun := func(after string) {
		require.Equal(t, totals{Passed: 2}, run(), after)
		require.Equal(t, totals{Passed: 2, Reused: 1}, run(), after)
	}
	requireOneRun("the first run")
	write("p/p.go", product+"func init() { Migration += `;` }")
	requireOneRun("product code")
	write("p/001.sql", "create table b ()")
	requireOneRun("a migration")
	servers += "1"
	requireOneRun("a server")
	write("guide.md", "wrong")
	require.Equal(t, []string{"p TestPage"}, run().Failures)
}

func TestFingerprintChangesWithAnInstalledServer(t *testing.T) {
	t.Chdir(t.TempDir()) // outside of the checkout, whose servers would be used
	programs := t.TempDir()
	t.Setenv("ACKAFTER_PROGRAMS", programs)
	for _, variable := range []string{"DATABASE_URL", "AMQP_URL", "KAFKA_BROKERS"} {
		t.Setenv(variable, "")
	}
	with := func(script string) string {
		require.NoError(t, os.WriteFile(filepath.Join(programs, "postgres"), []byte(script), 0o700))
		word, err := fingerprint(t.Context())
		require.NoError(t, err)
		return word
	}
	require.NotEqual(t, with("echo 17.9"), with("echo 17.10"))
}
