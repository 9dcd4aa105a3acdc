package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// runInShell runs a shell in a directory that has the file body.json. The test binary is on its PATH as ackafter.
func runInShell(t *testing.T, name string, args ...string) (output, home string) {
	program := servers.RequireProgram(t, name)
	self, err := os.Executable()
	require.NoError(t, err)
	home = t.TempDir()
	require.NoError(t, os.Symlink(self, filepath.Join(home, "ackafter")))
	require.NoError(t, os.WriteFile(filepath.Join(home, "body.json"), nil, 0o600))
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = home
	cmd.WaitDelay = time.Second
	cmd.Env = []string{"HOME=" + home, "PATH=" + home + ":" + os.Getenv("PATH"), "TERM=xterm", "GORACE=atexit_sleep_ms=0"}
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out), home
}

// typeScript starts the shell $1 on a terminal, and runs the command $2 in it. At the next prompt it types $3,
// and then changes the completed line so that it writes itself to the file "line".
const typeScript = `
zmodload zsh/zpty
zpty shell "$1"
zpty -w shell "$2; PS1=rea''dy"
zpty -r shell seen '*ready*'
zpty -w shell "$3"$'; exit\C-aecho >line '
while zpty -r shell seen; do print -r -- $seen; done
`

func TestTabCompletesOnATerminal(t *testing.T) {
	t.Parallel()
	const (
		zsh   = "bindkey -e; autoload compinit; "
		typed = "ackafter --database-url postgres://u@h:1/d fai\ted\t1 --note 'a b' --sub\tshop --fi\tbo\t--file=bo\t--y\t"
		want  = "ackafter --database-url postgres://u@h:1/d failures edit 1 --note a b --subscriber shop --file body.json --file=body.json --yes\n"
	)
	for name, c := range map[string]struct{ shell, flags, setup string }{
		"bash":           {"bash", "--norc", `eval "$(ackafter completion bash)"`},
		"zsh":            {"zsh", "-f", zsh + `compinit -uD; eval "$(ackafter completion zsh)"`},
		"zsh from fpath": {"zsh", "-f", zsh + "ackafter completion zsh >_ackafter; fpath+=($HOME); compinit -uD"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			start := servers.RequireProgram(t, c.shell) + " " + c.flags
			screen, home := runInShell(t, "zsh", "-fc", typeScript, "zsh", start, c.setup, typed)
			line, err := os.ReadFile(filepath.Join(home, "line"))
			require.NoError(t, err, "%q", screen)
			require.Equal(t, want, string(line), "%q", screen)
		})
	}
}

func TestFishCompletes(t *testing.T) {
	t.Parallel()
	const script = `ackafter completion fish | source; for line in $argv; complete --do-complete $line; end`
	output, _ := runInShell(t, "fish", "--no-config", "--command", script,
		"ackafter --database-url 'host=h user=u' fai",
		"ackafter message ",
		"ackafter failures retry ",
		"ackafter failures edit 1 --note 'a b' --sub",
		"ackafter failures edit 1 --file bo",
		"ackafter failures edit 1 --file=bo")
	require.Equal(t, []string{"failures", "show", "--subscriber", "body.json", "--file=body.json"}, firstColumn(output))
	require.Contains(t, output, "count failed messages by error")
}
