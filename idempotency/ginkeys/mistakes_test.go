package ginkeys_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/idempotency/ginkeys"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/operation"
	"github.com/ackafter/ackafter/steps"
)

// bank has routes that share an operation, and that each insert a debit before their last handler.
type bank struct {
	t    *testing.T
	db   *pgtest.DB
	keys *idempotency.Keys
	log  strings.Builder
}

func newBank(t *testing.T) *bank {
	t.Parallel()
	b := &bank{t: t, db: pgtest.New(t)}
	b.db.MustExec(t, `create table %s.debits (route text)`)
	var err error
	b.keys, err = idempotency.New(b.db.Pool, idempotency.Config{
		Schema: b.db.Schema, DatabaseTimeout: time.Minute,
		Tenant: func(*http.Request) string { return "alice" }, Logger: slog.New(slog.NewTextHandler(&b.log, nil)),
	})
	require.NoError(t, err)
	return b
}

// post adds a route to router, and sends it a request.
func (b *bank) post(router *gin.Engine, route string, last gin.HandlerFunc) (status, debits int) {
	debit := func(c *gin.Context) {
		ctx := c.Request.Context()
		_, err := idempotency.FromContext(ctx).Tx.Exec(ctx, b.db.SQL(`insert into %s.debits values ($1)`), route)
		assert.NoError(b.t, err)
	}
	router.POST("/"+route+"/:to", ginkeys.Middleware(b.keys, "api"), debit, last)
	status = send(router, "POST", route, route).Code
	return status, b.db.Int(b.t, `select count(*) from %s.debits where route = $1`, route)
}

func (b *bank) newSteps() *steps.Store {
	store, err := steps.New(b.db.Pool, steps.Config{Schema: b.db.Schema})
	require.NoError(b.t, err)
	b.t.Cleanup(store.Close)
	return store
}

// Guarantee: R8.
func TestBareAbortRollsBack(t *testing.T) {
	b := newBank(t)
	for route, test := range map[string]struct {
		handler        gin.HandlerFunc
		status, debits int
	}{
		"bare":     {func(c *gin.Context) { c.Abort() }, 500, 0},
		"error":    {func(c *gin.Context) { _ = c.Error(io.EOF); c.Abort() }, 500, 0},
		"status":   {func(c *gin.Context) { c.Status(204); c.Abort() }, 204, 1},
		"response": {func(c *gin.Context) { c.AbortWithStatusJSON(200, "cached") }, 200, 1},
		"no-abort": {func(*gin.Context) {}, 200, 1},
	} {
		status, debits := b.post(gin.New(), route, test.handler)
		assert.Equal(t, test.status, status, route)
		assert.Equal(t, test.debits, debits, route)
		assert.Equal(t, route == "bare", strings.Contains(b.log.String(), "/"+route+"/:to called c.Abort without a status"), route)
	}
}

// Guarantee: R8.
func TestHiddenContextRollsBackBeforeAnyEffect(t *testing.T) {
	b := newBank(t)
	store := b.newSteps()
	var effects int
	for function, use := range map[string]func(ctx context.Context, route string){
		"ID": func(ctx context.Context, _ string) {
			if operation.ID(ctx) != "" {
				effects++
			}
		},
		"FromContext": func(ctx context.Context, _ string) {
			if idempotency.FromContext(ctx) != nil {
				effects++
			}
		},
		"AfterCommit": func(ctx context.Context, _ string) {
			if err := inbox.AfterCommit(ctx, func(context.Context) { effects++ }); errors.Is(err, inbox.ErrNoHandler) {
				effects++
			}
		},
		"step": func(ctx context.Context, route string) {
			_, _ = steps.Do(ctx, store.Of("orders", route), "charge", func(context.Context, string) (int, error) {
				effects++
				return 1, nil
			})
		},
	} {
		for kind, want := range map[string]struct{ status, effects int }{"gin": {500, 0}, "fallback": {200, 1}, "request": {200, 1}} {
			effects = 0
			route := function + "-" + kind
			router := gin.New()
			router.ContextWithFallback = kind == "fallback"
			status, debits := b.post(router, route, func(c *gin.Context) {
				if kind == "request" {
					use(c.Request.Context(), route)
				} else {
					use(context.WithoutCancel(c), route)
				}
			})
			assert.Equal(t, want.status, status, route)
			assert.Equal(t, want.effects, debits, route)
			assert.Equal(t, want.effects, effects, route)
			assert.Equal(t, kind == "gin", strings.Contains(b.log.String(), "/"+route+"/:to passed its *gin.Context"), route)
		}
	}
}

func TestHiddenContextIsLoggedBehindTheHandlersOwnError(t *testing.T) {
	b := newBank(t)
	status, debits := b.post(gin.New(), "pay", func(c *gin.Context) {
		assert.Error(t, inbox.AfterCommit(c, func(context.Context) {}))
		c.Status(http.StatusBadGateway)
	})
	require.Equal(t, http.StatusBadGateway, status)
	require.Zero(t, debits)
	require.Contains(t, b.log.String(), "passed its *gin.Context")
}

func TestCopyOfTheContextRunsAStepAfterItsRequest(t *testing.T) {
	b := newBank(t)
	var background *gin.Context
	_, debits := b.post(gin.New(), "pay", func(c *gin.Context) { background = c.Copy() })
	require.Equal(t, 1, debits)
	receipt, err := steps.Do(background, b.newSteps().Of("receipts", "1"), "send", func(context.Context, string) (string, error) {
		return "sent", nil
	})
	require.NoError(t, err)
	require.Equal(t, "sent", receipt)
}
