package idempotency_test

import (
	"bytes"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestRouteLogsTheRemedyOfAStalePlan(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, "create table %s.accounts (id int)")
	var log bytes.Buffer
	pool := pgtest.Pool(t, pgtest.URLWith(t, "pool_max_conns=1"))
	defer pool.Close()
	keys, err := idempotency.New(pool, idempotency.Config{
		Schema: db.Schema,
		Tenant: func(*http.Request) string { return "shop" },
		Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError})),
	})
	require.NoError(t, err)
	route := keys.Handle("pay", func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		if _, err := tx.Exec(r.Context(), db.SQL("select * from %s.accounts where id = $1"), 1); err != nil {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	post := func(key string) int {
		request := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
		request.Header.Set("Idempotency-Key", key)
		response := httptest.NewRecorder()
		route.ServeHTTP(response, request)
		return response.Code
	}
	require.Equal(t, http.StatusOK, post("before"))
	require.Empty(t, log.String())

	db.MustExec(t, "alter table %s.accounts add note text")
	require.Equal(t, http.StatusInternalServerError, post("after"))
	require.Regexp(t, "operation=pay.*default_query_exec_mode=cache_describe", log.String())
	require.Equal(t, http.StatusOK, post("after"))
}
