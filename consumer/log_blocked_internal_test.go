package consumer

import (
	"log/slog"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLoggedWordReachesTheCommandUnchanged(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip("there is no shell")
	}
	for id, want := range map[string]string{
		"pay-1": "pay-1", "größe & $HOME `id` *": "größe & $HOME `id` *",
		"Kim's $5 Mother's Day": "ID", `a"b`: "ID", `a\b`: "ID", "a\nb": "ID", "a\u2028b": "ID",
	} {
		var log strings.Builder
		for _, h := range []slog.Handler{slog.NewTextHandler(&log, nil), slog.NewJSONHandler(&log, nil)} {
			log.Reset()
			slog.New(h).Warn("blocked", "command", "printf %s "+loggedWord(id, "ID"))
			command := regexp.MustCompile(`"(printf .*)"`).FindStringSubmatch(log.String())[1]
			got, err := exec.CommandContext(t.Context(), "sh", "-c", command).Output()
			require.NoError(t, err, command)
			require.Equal(t, want, string(got))
		}
	}
}
