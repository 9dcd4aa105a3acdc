package idempotencytest_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/idempotency/idempotencytest"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// The function's request has no idempotency key, which would be a defect in the handler itself.
func TestAfterCommitPassesTheScenarios(t *testing.T) {
	t.Parallel()
	var notified atomic.Int32
	c := payCase
	c.DatabaseURL = pgtest.URL(t)
	c.Handler = func(e idempotencytest.Env) http.Handler {
		notify := func(ctx context.Context) {
			var payments int
			assert.NoError(t, e.Pool.QueryRow(ctx, `select count(*) from payments`).Scan(&payments))
			assert.Positive(t, payments)
			request, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://cache.test/purge", nil)
			response, err := e.HTTP.Do(request)
			if assert.NoError(t, err) {
				notified.Add(1)
				assert.NoError(t, response.Body.Close())
			}
		}
		return e.Keys.Handle("pay", func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
			assert.NoError(t, inbox.AfterCommit(r.Context(), notify))
			pay(tx, w, r)
		})
	}
	idempotencytest.Run(t, c)
	require.Positive(t, notified.Load())
}
