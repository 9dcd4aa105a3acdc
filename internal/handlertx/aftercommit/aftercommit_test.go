package aftercommit_test

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/handlertx/aftercommit"
)

// Each function needs four seconds, and watches only the handler's context.
func TestFunctionsShareADeadlineAndAWarning(t *testing.T) {
	t.Parallel()
	for functions, want := range map[int]struct {
		took time.Duration
		log  string
	}{
		2:  {8 * time.Second, `^$`},
		3:  {10 * time.Second, `^.*WARN.*ackafter.functions=1 .*\n$`},
		50: {10 * time.Second, `^.*WARN.*ackafter.functions=48 .*\n$`},
	} {
		synctest.Test(t, func(t *testing.T) {
			handlerCtx, cancel := context.WithCancel(t.Context())
			defer cancel()
			calls := 0
			notify := aftercommit.Func{Ctx: handlerCtx, F: func(context.Context) {
				calls++
				select {
				case <-handlerCtx.Done():
				case <-time.After(4 * time.Second):
				}
			}}
			list := aftercommit.List{Funcs: slices.Repeat([]aftercommit.Func{notify}, functions), CancelHandler: cancel}
			var log strings.Builder
			began := time.Now()
			list.Call(10*time.Second, slog.New(slog.NewTextHandler(&log, nil)))
			require.Equal(t, want.took, time.Since(began))
			require.Equal(t, functions, calls)
			require.Regexp(t, want.log, log.String())
		})
	}
}
