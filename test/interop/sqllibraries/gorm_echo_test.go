package sqllibraries

import (
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/labstack/echo/v4"
	"github.com/stretchr/testify/require"
	"gorm.io/gorm"

	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/idempotency/echokeys"
	"github.com/ackafter/ackafter/inbox/gormtx"
)

type entry struct{ ID, Account, Cents int64 }

// addPaymentRoute has the route of inbox/gormtx/README.md.
func addPaymentRoute(router *echo.Echo, keys *idempotency.Keys, orm *gormtx.DB) {
	router.POST("/payments", func(c echo.Context) error {
		var p payment
		if err := c.Bind(&p); err != nil {
			return err
		}
		ctx := c.Request().Context()
		err := orm.Run(ctx, idempotency.FromContext(ctx).Tx, func(g *gorm.DB) error {
			return g.Create(&entry{Account: p.Account, Cents: p.Cents}).Error
		})
		if err != nil {
			return err // rolls back
		}
		return c.NoContent(http.StatusCreated)
	}, echokeys.Middleware(keys, "pay"))
}

func TestEchoRouteWithGORMBooksOncePerKey(t *testing.T) {
	t.Parallel()
	b := newBank(t)
	b.MustExec(t, "create table %s.entries (id bigserial, account bigint, cents bigint)")
	keys, err := idempotency.New(b.pool, idempotency.Config{Schema: b.Schema, Tenant: func(*http.Request) string { return "shop" }})
	require.NoError(t, err)
	router := echo.New()
	addPaymentRoute(router, keys, lend(t, openGORM(t, openSQL(t, b.pool))))

	for _, key := range []string{"first", "first", "second"} {
		request := httptest.NewRequest(http.MethodPost, "/payments", strings.NewReader(`{"account": 7, "cents": 250}`))
		request.Header.Set("Content-Type", "application/json")
		request.Header.Set("Idempotency-Key", key)
		response := httptest.NewRecorder()
		router.ServeHTTP(response, request)
		require.Equal(t, http.StatusCreated, response.Code)
	}
	require.Equal(t, 500, b.Int(t, "select sum(cents) from %s.entries"))
}

func TestREADMEOfGORMHasOnlyCompiledCode(t *testing.T) {
	t.Parallel()
	read := func(path string) string {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		return strings.ReplaceAll(string(text), "\t", "")
	}
	compiled := read("gorm_echo_test.go") + read("../../../inbox/gormtx/example_test.go")
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(read("../../../inbox/gormtx/README.md"), -1)
	require.Len(t, blocks, 3)
	for _, block := range blocks {
		require.Contains(t, compiled, block[1])
	}
}
