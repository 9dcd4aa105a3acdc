package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestHelpPrintsFlagsWithTwoDashes(t *testing.T) {
	t.Parallel()
	s := &shell{t: t}
	for _, cmd := range commands() {
		help := s.run(0, cmd.name+" --help")
		require.Contains(t, help, "\n  --json\n", cmd.name)
		require.NotRegexp(t, `\s-[a-z]`, help, cmd.name)
	}
}

func TestFlagsTakeOneOrTwoDashes(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.Fill("billing", 1, "no")
	s.run(0, "pause billing -reason why -actor one")
	s.run(0, "resume billing --actor two")
	require.Regexp(t, `(?s)two +resume.*one +pause`, s.run(0, "history"))
}

func TestHelpOfRetryHasItsExitCodes(t *testing.T) {
	t.Parallel()
	s := &shell{t: t}
	s.requireOutput(0, "failures retry --help", "With several IDs, the exit code is 1")
}
