package logsample

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRepeatedLinesAreSampledAndCounted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := New(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})))
		for i := range 6000 {
			log.With("stream", i%7).Warn("attempt failed")
			log.Debug("settled")
			time.Sleep(10 * time.Millisecond)
		}
		log.Warn("paused")
		require.InDelta(t, burst+60, strings.Count(out.String(), "attempt failed"), 1)
		require.Contains(t, out.String(), "ackafter.omitted=99\n")
		require.Equal(t, 6000, strings.Count(out.String(), "settled"))
		require.Contains(t, out.String(), "msg=paused\n", "another text has its own limit")
	})
}
