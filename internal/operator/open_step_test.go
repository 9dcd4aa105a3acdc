package operator

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/util/plaintext"
)

func TestShellWordReachesTheCommandUnchanged(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"pay-1", "it's", `$(echo a) "b" \ * ; #`, "a b", "Zürich", "a\r\nb\u202e'", "~", "!1"} {
		word := shellWord(text)
		require.Equal(t, word, plaintext.Line(word))
		printed, err := exec.CommandContext(t.Context(), "bash", "-c", "printf %s "+word).Output()
		require.NoError(t, err)
		require.Equal(t, text, string(printed))
	}
}
