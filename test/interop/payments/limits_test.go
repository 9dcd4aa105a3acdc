package payments

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/steps"
)

// The search of docs/restores.md makes NotSent ineffective, so the step has to wait, and then relies on its Lookup.
func TestStepWithoutKeysThatSearchesOutlastsARateLimit(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	store, err := steps.New(db.Pool, steps.Config{Schema: db.Schema})
	require.NoError(t, err)
	defer store.Close()
	provider := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer provider.Close()
	send := func(ctx context.Context, method string) {
		request, err := http.NewRequestWithContext(ctx, method, provider.URL, nil)
		require.NoError(t, err)
		response, err := provider.Client().Do(request)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
	}
	findNothing := func(context.Context, string) (string, bool, error) { return "", false, nil }
	charge := func(outcome error) error {
		_, err := steps.Do(t.Context(), store.Of("billing", "7"), "charge", func(ctx context.Context, _ string) (string, error) {
			send(ctx, http.MethodGet)
			send(ctx, http.MethodPost)
			return "ch_1", outcome
		}, steps.WithoutKeys(), steps.Lookup(findNothing))
		return err
	}
	errLimited := errors.New("status 429")

	require.ErrorIs(t, charge(steps.NotSent(errLimited)), errLimited)
	require.ErrorIs(t, charge(nil), steps.ErrInProgress)
	db.MustExec(t, `update %s.steps set busy_until = busy_until - interval '100 seconds'`)
	require.NoError(t, charge(nil))
}
