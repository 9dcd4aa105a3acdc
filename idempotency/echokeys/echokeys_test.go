package echokeys_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/labstack/echo/v4"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/idempotency/echokeys"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestDocumentedDiff(t *testing.T) {
	exampletest.RequireDiffSides(t, "README.md", "Idempotency keys in echo", "before_test.go", "after_test.go")
}

// Guarantee: R4.
func TestMiddleware(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `create table %s.payments (payee text)`)
	keys, err := idempotency.New(db.Pool, idempotency.Config{
		Schema: db.Schema, DatabaseTimeout: time.Minute, Commit: func(status int) bool { return status == http.StatusPaymentRequired },
		Tenant: func(r *http.Request) string { return echokeys.Context(r).Get("user").(string) },
	})
	require.NoError(t, err)
	exec := func(r *http.Request, sql string, args ...any) error {
		_, err := idempotency.FromContext(r.Context()).Tx.Exec(r.Context(), sql, args...)
		return err
	}
	const deadlock = `do $$ begin raise deadlock_detected; end $$`
	router := echo.New()
	router.Use(func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c echo.Context) (err error) {
			defer func() {
				if recover() != nil {
					err = c.String(502, "recovered")
				} else if err == io.EOF {
					err = c.JSON(418, "handled")
				}
			}()
			c.Set("user", "alice")
			return next(c)
		}
	}, echokeys.Middleware(keys, "pay"))
	for name, test := range map[string]struct {
		handler echo.HandlerFunc
		want    string
		rows    int
	}{
		"json": {func(c echo.Context) error {
			return c.JSON(201, c.Get("user").(string)+c.Param("to")+c.FormValue("cents"))
		}, `^201 application/json.*alicebob10`, 1},
		"silent":       {func(echo.Context) error { return nil }, `^200`, 1},
		"flush":        {func(c echo.Context) error { defer c.Response().Flush(); return c.String(200, "paid") }, `^200.*paid`, 1},
		"declined":     {func(echo.Context) error { return echo.NewHTTPError(402, "no") }, `^402.*no`, 1},
		"not-found":    {func(echo.Context) error { return echo.ErrNotFound }, `^404`, 0},
		"error-200":    {func(echo.Context) error { return echo.NewHTTPError(200, "paid") }, `^500`, 0},
		"inner-201":    {func(echo.Context) error { return echo.ErrNotFound.WithInternal(echo.NewHTTPError(201)) }, `^500`, 0},
		"login":        {func(echo.Context) error { return echo.NewHTTPError(302) }, `^302`, 0},
		"late-failure": {func(c echo.Context) error { _ = c.String(200, "paid"); return c.JSON(404, "no") }, `^404`, 0},
		"error":        {func(c echo.Context) error { _ = c.String(200, "paid"); return io.EOF }, `^418 application/json "handled"`, 0},
		"panic":        {func(c echo.Context) error { _ = c.String(200, "paid"); panic("boom") }, `^502.* recovered$`, 0},
		"rollback":     {func(c echo.Context) error { _ = exec(c.Request(), "select 1/0"); return c.String(200, "paid") }, `^500 application/problem`, 0},
		"deadlock":     {func(c echo.Context) error { return exec(c.Request(), deadlock) }, `^503`, 0},
		"disconnected": {func(c echo.Context) error {
			return exec(c.Request(), "select pg_terminate_backend(pg_backend_pid())")
		}, `^503 application/problem\+json \{[^{]*\}\s*$`, 0},
	} {
		afterCommit := 0
		var captured context.Context
		router.POST("/"+name+"/:to", func(c echo.Context) error {
			require.NoError(t, exec(c.Request(), db.SQL(`insert into %s.payments values ($1)`), name))
			captured = c.Request().Context()
			require.NoError(t, inbox.AfterCommit(captured, func(context.Context) {
				assert.NoError(t, db.Ping(captured), name)
				assert.NoError(t, db.Ping(c.Request().Context()), name)
				afterCommit++
			}))
			return test.handler(c)
		})
		first, retry := send(router, "POST", name, name), send(router, "POST", name, name)
		assert.Regexp(t, test.want, fmt.Sprint(first.Code, " ", first.Header().Get("Content-Type"), " ", first.Body), name)
		assert.Equal(t, test.rows == 1, retry.Header().Get("Idempotent-Replayed") == "true", name)
		retry.Header().Del("Idempotent-Replayed")
		assert.Equal(t, fmt.Sprint(first.Code, first.Header(), first.Body), fmt.Sprint(retry.Code, retry.Header(), retry.Body), name)
		assert.Equal(t, 400, send(router, "POST", name, "").Code, name)
		assert.Equal(t, test.rows, db.Int(t, `select count(*) from %s.payments where payee = $1`, name), name)
		assert.Equal(t, test.rows, afterCommit, name)
		assert.ErrorIs(t, captured.Err(), context.Canceled, name)
	}
	router.GET("/read/:to", func(c echo.Context) error { return c.NoContent(204) })
	require.Equal(t, 204, send(router, "GET", "read", "").Code)
}

func send(router http.Handler, method, route, key string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, "/"+route+"/bob", strings.NewReader("cents=10"))
	r.Header = http.Header{"Idempotency-Key": {key}, "Content-Type": {"application/x-www-form-urlencoded"}}
	router.ServeHTTP(w, r)
	return w
}
