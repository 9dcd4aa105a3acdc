package operator

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPrintedCommandsGetTheirFlags(t *testing.T) {
	t.Parallel()
	line := NewCommandLine("shop", "", "")
	for text, want := range map[string]string{
		"run `ackafter status`, or `ackafter jobs`.":     "run `ackafter status --schema shop`, or `ackafter jobs --schema shop`.",
		"`ackafter steps --json > calls.json`":           "`ackafter steps --json --schema shop > calls.json`",
		"`ackafter message -- --schema`":                 "`ackafter message --schema shop -- --schema`",
		"`ackafter failures --error 'a -- `b'\\''s > '`": "`ackafter failures --error 'a -- `b'\\''s > ' --schema shop`",
	} {
		require.Equal(t, want, line.Text(text))
	}
	for _, text := range []string{"ackafter status", "`ackafter help`", "`ackafter ui --help`", "`ackafter jobs --schema other`", "`nats stream ls`"} {
		require.Equal(t, text, line.Text(text))
	}
}

func TestCommandLineHasOnlyTheNeededFlags(t *testing.T) {
	t.Parallel()
	for want, lines := range map[string][]CommandLine{
		"":                                   {NewCommandLine("ackafter", "", ""), NewCommandLine("ackafter", "ackafter", "")},
		" --schema ackafter":                 {NewCommandLine("ackafter", "shop", "")},
		" --schema 'my shop'":                {NewCommandLine("my shop", "my shop", "")},
		" --database-url postgres://db/shop": {NewCommandLine("ackafter", "", "postgres://db/shop")},
		" --database-url URL": {
			NewCommandLine("ackafter", "", "postgres://ann:secret@db/shop"),
			NewCommandLine("ackafter", "", "postgres://db/shop?pass%77ord=secret"),
			NewCommandLine("ackafter", "", "host=db password=secret"),
		},
	} {
		for _, line := range lines {
			require.Equal(t, "ackafter status"+want, line.Command("ackafter status"))
		}
	}
}

func FuzzCommandLine(f *testing.F) {
	f.Add("see `ackafter message -- 'a`b'` and `ackafter jobs`")
	line := NewCommandLine("shop", "", "")
	f.Fuzz(func(t *testing.T, text string) {
		without := func(s string) string { return strings.ReplaceAll(s, line.flags, "") }
		require.Equal(t, without(text), without(line.Text(text)))
	})
}
