package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestRetryOfSeveralIDsReportsEach(t *testing.T) {
	s := newShell(t, pgtest.New)
	for _, id := range []string{"a", "b", "c", "shared", "untouched"} {
		s.SetAside("billing", operatortest.Payment(id, "{}"), consumer.ReasonFailed, "no account")
	}
	s.SetAside("stock", operatortest.Payment("shared", "{}"), consumer.ReasonFailed, "no stock")
	s.SetAside("stock", operatortest.Payment("late", "{}"), consumer.ReasonLate, "too old")

	require.JSONEq(t, `{"messages": 1, "dry_run": false}`, s.run(0, "failures retry a --json"))
	require.JSONEq(t, `{"messages": 2, "dry_run": false, "results": [
		{"id": "a", "subscriber": "billing", "queued": true},
		{"id": "b", "subscriber": "billing", "queued": true}]}`, s.run(0, "failures retry a --json b a"))
	require.Equal(t, 2, s.Due())

	require.Regexp(t, `\nlate +stock +error: .*Add --yes.*\ntypo .*no message has this ID\nc +billing +queued for retry\n\n.*: 1 of 3\n`,
		s.run(1, "failures retry late typo c"))
	require.Regexp(t, `Add --yes.*\n.*choose one with --subscriber`, s.run(2, "failures retry late shared"))
	s.requireOutput(2, "failures retry late shared --error x", "not both")
	s.run(2, "failures retry --yes late", "")
	require.Equal(t, 3, s.Due())

	s.requireOutput(0, "failures retry late shared --subscriber stock --yes", "2 of 2")
	require.Equal(t, 5, s.Due())
}

func TestSeveralIDsMayBeginWithADash(t *testing.T) {
	s := newShell(t, pgtest.New)
	for _, id := range []string{"-1", "-x", "yes"} {
		s.SetAside("billing", operatortest.Payment(id, "{}"), consumer.ReasonLate, "too old")
	}
	s.requireOutput(2, "failures retry yes -x", "not defined")
	s.requireOutput(2, "failures retry -- -1 yes -x", "0 of 3")
	s.requireOutput(0, "failures retry -- -1 --yes", "-1 is queued")
	s.requireOutput(0, "failures retry -- -1 -x --yes -- yes", "3 of 3")
}

func TestWarningForMissingIDsIsPrintedOnce(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.SetAside("billing", operatortest.Payment("unidentified:1", "{}"), consumer.ReasonUnidentified, "no ID")
	s.SetAside("billing", operatortest.Payment("unidentified:2", "{}"), consumer.ReasonUnidentified, "no ID")
	require.Equal(t, 1, strings.Count(s.run(2, "failures retry unidentified:1 unidentified:2"), "Warning"))
}
