//go:build unix

package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVerdictFollowsTheEventsOfItsTest(t *testing.T) {
	t.Parallel()
	for actions, want := range map[string]verdict{
		"":                           verdictNotRun,
		"run pause":                  verdictNotRun,
		"run pause cont skip":        verdictNotRun,
		"run pause cont output pass": verdictPassed,
		"run pause cont output":      verdictFailed,
		"run fail":                   verdictFailed,
		"run fail run pass":          verdictFailed,
	} {
		events := []event{{Action: "pass", Test: "TestA/case"}}
		for action := range strings.FieldsSeq(actions) {
			events = append(events, event{Action: action, Test: "TestA"})
		}
		events = append(events, event{Action: "pass", Test: "TestAnother"})
		require.Equal(t, want, verdictOf("TestA", events), actions)
	}
}

func TestSkippedCasesDoNotCountAsPassed(t *testing.T) {
	t.Parallel()
	for actions, want := range map[string]verdict{
		"":          verdictNotRun,
		"skip skip": verdictNotRun,
		"pass skip": verdictPartly,
		"pass pass": verdictPassed,
	} {
		events := []event{{Action: "skip", Test: "TestAnother/case"}}
		for action := range strings.FieldsSeq(actions) {
			events = append(events, event{Action: action, Test: "TestA/case"})
		}
		events = append(events, event{Action: "pass", Test: "TestA"})
		require.Equal(t, want, verdictOf("TestA", events), actions)
	}
}

func TestSummaryEndsWithThePromisesAndTheTotals(t *testing.T) {
	t.Parallel()
	promises, err := readPromises("../../../..")
	require.NoError(t, err)
	require.Len(t, promises, 12)
	const events = `{"Action":"pass","Test":"TestOneEffectPerMessage/case"}
{"Action":"pass","Test":"TestOneEffectPerMessage"}
{"Action":"fail","Test":"TestNoLostMessage"}`

	var out strings.Builder
	sum := summary{out: &out, promises: promises[:3]}
	sum.add(result{dir: promisesDir, events: []byte(events), err: errors.New("exit status 1")})
	sum.add(result{dir: "inbox", events: []byte(`{"Action":"pass","Test":"TestOrderPerKey"}`)})
	require.False(t, sum.close())

	_, end, _ := strings.Cut(out.String(), "The promises of docs/guarantees.md:")
	require.Equal(t, `
  passed   One effect per message
  failed   No lost message
  not run  Order per key
3 passed, 1 failed, 0 skipped
`, end)
}
