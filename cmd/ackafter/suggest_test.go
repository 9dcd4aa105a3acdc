package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTyposGetASuggestion(t *testing.T) {
	t.Parallel()
	s := &shell{t: t}
	for line, want := range map[string]string{
		"stauts":                         "status",
		"STATUS":                         "status",
		"failure list":                   "failures",
		"fail":                           "failures",
		"hlep":                           "help",
		"help webhoks":                   "webhooks",
		"retry pay-1":                    "failures retry",
		"dicsard pay-1":                  "failures discard",
		"failures lsit":                  "failures list",
		"failures ls":                    "",
		"failures pay-1042":              "",
		"message shwo pay-1":             "message show",
		"message pay-1 pay-2":            "",
		"pause billing stock":            "",
		"failures list --subscribr=shop": "--subscriber",
		"failures retry a b --yse":       "--yes",
		"failures list --sub shop":       "--subscriber",
		"failures list --limit many":     "",
		"--jsno status":                  "--json",
		"status --url x":                 "--database-url",
		"status --frobnicate":            "",
		"completion zhs":                 "zsh",
		"xyzzy":                          "",
		"x":                              "",
		strings.Repeat("status", 20_000): "",
	} {
		out := s.run(exitUsage, line)
		if want == "" {
			require.NotContains(t, out, "did you mean", line)
		} else {
			require.Contains(t, out, `(did you mean "`+want+`"?)`, line)
		}
	}
}
