package ginkeys_test

import (
	"encoding/json"
	"io"
	"net/http"
	"testing"

	"github.com/gin-gonic/gin"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/idempotency/ginkeys"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestLostConnectionGetsOneResponse(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	keys, err := idempotency.New(db.Pool, idempotency.Config{Schema: db.Schema, Tenant: func(*http.Request) string { return "alice" }})
	require.NoError(t, err)
	router := gin.New()
	router.Use(func(c *gin.Context) {
		c.Next()
		if last := c.Errors.Last(); last != nil {
			c.JSON(http.StatusBadGateway, last.Error())
		}
	}, ginkeys.Middleware(keys, "pay"))
	for name, report := range map[string]func(*gin.Context, error){
		"error":  func(c *gin.Context, err error) { _ = c.Error(err) },
		"abort":  func(c *gin.Context, err error) { _ = c.AbortWithError(http.StatusInternalServerError, err) },
		"503":    func(c *gin.Context, err error) { _ = c.AbortWithError(http.StatusServiceUnavailable, err) },
		"status": func(c *gin.Context, err error) { _ = c.Error(err); c.Status(http.StatusInternalServerError) },
	} {
		router.POST("/"+name+"/:to", func(c *gin.Context) {
			tx := idempotency.FromContext(c.Request.Context()).Tx
			var pid int
			require.NoError(t, tx.QueryRow(c.Request.Context(), "select pg_backend_pid()").Scan(&pid))
			db.Terminate(t, "pid = $1", pid)
			_, err := tx.Exec(c.Request.Context(), "select 1")
			require.Error(t, err)
			report(c, err)
		})
		response := send(router, "POST", name, name)
		assert.GreaterOrEqual(t, response.Code, http.StatusInternalServerError, name)
		assert.True(t, json.Valid(response.Body.Bytes()), "%s: %s", name, response.Body)
	}

	router.POST("/healthy/:to", func(c *gin.Context) { _ = c.AbortWithError(http.StatusConflict, io.EOF) })
	assert.Equal(t, `"EOF"`, send(router, "POST", "healthy", "healthy").Body.String(), "any other error still reaches the middleware")
}
