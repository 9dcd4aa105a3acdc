package main

import (
	"context"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/examples/internal/child"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestMain(m *testing.M) {
	if child.Role() != "" {
		main()
		os.Exit(0)
	}
	goleak.VerifyTestMain(m)
}

func TestEachDrillDoublesWithoutTheLibraryOnly(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	require.NoError(t, compare(t.Context(), &out, pgtest.URL(t), drills()))
	require.Len(t, regexp.MustCompile(`(?m)^[a-z-]+ +[23] +1$`).FindAllString(out.String(), -1), 8, out.String())
	require.Contains(t, out.String(), "POST 120: 422")
	require.Contains(t, out.String(), "POST 100: 410")
	require.Equal(t, 6, strings.Count(out.String(), "SIGKILL"))
}

func TestAnyOtherCountFails(t *testing.T) {
	t.Parallel()
	for payments := range 3 {
		always := drill{name: "always", play: func(ctx context.Context, fx *fixture) error {
			for range payments {
				require.NoError(t, fx.pay(ctx, fx.pool, []byte("1")))
			}
			return nil
		}}
		require.ErrorContains(t, compare(t.Context(), io.Discard, pgtest.URL(t), []drill{always}), "not several and one")
	}
}

func TestUnknownDrillErrorListsTheNames(t *testing.T) {
	t.Parallel()
	require.ErrorContains(t, run(t.Context(), io.Discard, []string{"race"}), "answer-lost, two-race")
}
