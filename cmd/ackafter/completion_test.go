package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// firstColumn returns the words of a completion without their descriptions.
func firstColumn(output string) (words []string) {
	for line := range strings.Lines(output) {
		word, _, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		words = append(words, word)
	}
	return words
}

// completions returns the candidates for a cursor at the end of line.
func (s *shell) completions(line string) []string {
	return firstColumn(s.run(exitOK, completeCommand, strings.Split(line, " ")...))
}

func TestEveryCommandAndFlagIsCompleted(t *testing.T) {
	t.Parallel()
	s := &shell{t: t}
	for _, cmd := range commands() {
		require.Contains(t, s.completions(""), cmd.group())
		if cmd.subcommand() != "" {
			require.Contains(t, s.completions(cmd.group()+" "), cmd.subcommand())
		}
		flags := []string{"--help"}
		for _, match := range regexp.MustCompile(`(?m)^  (--\S+)`).FindAllStringSubmatch(s.run(exitOK, cmd.name+" --help"), -1) {
			flags = append(flags, match[1])
		}
		require.Equal(t, flags, s.completions(cmd.name+" -"), cmd.name)
	}
}

func TestCompletionDependsOnThePosition(t *testing.T) {
	t.Parallel()
	s := &shell{t: t}
	for line, want := range map[string]string{
		"fa":                          "failures",
		"he":                          "help",
		"--j":                         "--json",
		"--json --schema shop tr":     "trace",
		"--schema ":                   "",
		"--schema status ou":          "outbox",
		"help fa":                     "failures",
		"help failures re":            "retry restore",
		"failures --sub":              "--subscriber",
		"failures --subscriber re":    "",
		"failures retry ":             "",
		"failures retry a --yes --ig": "--ignore-case",
		"failures edit a --note --":   "",
		"failures edit a --file ":     completeFiles,
		"check --kafka-ca=c":          completeFiles,
		"check --kafka-ca=ca --vh":    "--vhost",
		"completion ":                 "bash zsh fish",
		"status ":                     "",
		"unknown --":                  "",
	} {
		require.Equal(t, want, strings.Join(s.completions(line), " "), line)
	}
}
