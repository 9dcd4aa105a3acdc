package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryDifferenceHasAReason(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../" + differencesFile)
	require.NoError(t, err)
	all, err := parseDifferences(string(text))
	require.NoError(t, err)
	failing, hanging := all.of("0.1.0", "brokers/rabbitmq")
	require.Contains(t, failing, "TestCheckDeclares")
	require.Equal(t, []string{"TestKeyThatPanicsEndsRun"}, hanging)

	_, err = parseDifferences("0.1.0 inbox TestA\n\n0.2.0 inbox TestB\n\tA reason.\n")
	require.ErrorContains(t, err, "line 1")
}

func TestOnlyListedTestsMayFail(t *testing.T) {
	t.Parallel()
	r := parseResults([]byte(`{"Action":"fail","Test":"TestA/listed"}
{"Action":"fail","Test":"TestA/other"}
{"Action":"fail","Test":"TestA"}
{"Action":"pass","Test":"TestFixed"}
{"Action":"run","Test":"TestHung"}
`))

	err := suite{expected: []string{"TestA/listed", "TestFixed", "TestMisspelled"}}.verify(r)

	require.EqualError(t, err, `TestA/other failed:

TestHung failed:

TestFixed is listed as a difference, but did not fail
TestMisspelled is listed as a difference, but did not fail
the tests did not finish:
`)
}

func TestHangingSubtestIsSkippedWithoutItsSiblings(t *testing.T) {
	t.Parallel()
	require.Equal(t, `^TestA$|^TestB$/^\[1_1\]$`, exactPattern([]string{"TestA", "TestB/[1_1]"}))
	require.Empty(t, exactPattern(nil), "an empty pattern skips nothing")
}
