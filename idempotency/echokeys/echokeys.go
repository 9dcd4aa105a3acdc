// Package echokeys is echo v4 middleware for package idempotency. See the module's README.md. For echo v5, use
// the module echo5keys.
//
// If outer middleware replaces the context with your own type, register Recover outside of [Middleware]. Inside, it
// would hide a panic that follows a written success, and the request would commit.
package echokeys

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"reflect"

	"github.com/labstack/echo/v4"

	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/util/httpmethod"
)

// Middleware runs a handler once per tenant and key, like idempotency.Keys.Handle. Register it after
// authentication. The handler gets its transaction from idempotency.FromContext(c.Request().Context()).
// Its response is buffered until the commit.
//
// An error or a panic rolls back and is passed on to outer middleware. As an exception, an *echo.HTTPError
// whose status Config.Commit or Config.Keep accepts goes directly to the HTTPErrorHandler, whose response
// is stored. One with a 2xx status is replaced by a plain error, because nothing was committed. GET, HEAD
// and OPTIONS pass through unchanged.
//
// Middleware panics if Config.Tenant is nil or operation is invalid.
func Middleware(keys *idempotency.Keys, operation string) echo.MiddlewareFunc {
	serve := keys.Adapter(operation)
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c echo.Context) error {
			outer := c.Response()
			request := c.Request()
			if httpmethod.IsSafe(request.Method) {
				return next(c)
			}
			var reported error // already has its response, but outer middleware may log it
			keyed := request.WithContext(context.WithValue(request.Context(), contextKey{}, c))
			err := serve(outer, keyed, func(w http.ResponseWriter, r *http.Request) error {
				defer c.SetResponse(outer)
				defer c.SetRequest(request)
				buffered := echo.NewResponse(writer{w}, c.Echo())
				c.SetResponse(buffered)
				c.SetRequest(r)
				err := callWatched(next, c)
				switch {
				case !buffered.Committed && isStored(keys, err):
					c.Error(err)
					if buffered.Committed && buffered.Status >= http.StatusBadRequest {
						return nil
					}
				case buffered.Committed && buffered.Status >= http.StatusBadRequest:
					w.WriteHeader(buffered.Status) // echo does not pass on a failure that follows a success
					reported = err
					return nil
				}
				return err
			})
			if status := successStatus(err); status != 0 { // not wrapped, so that no error handler finds the status
				return fmt.Errorf("echokeys: rolled back because the handler returned an error with status %d; "+
					"write the response and return nil to commit: %s", status, err.Error())
			}
			if err != nil {
				return err
			}
			return reported
		}
	}
}

// callWatched calls next, and also returns an error that was passed to Context.Error after a
// success was written. Echo discards such an error, and its Recover middleware then returns nil.
func callWatched(next echo.HandlerFunc, c echo.Context) error {
	// Handlers assert the type of a custom context, and the router that of echo's own.
	if c.Path() == "" || !isBuiltIn(c) {
		return next(c)
	}
	watched := &watchedContext{Context: c}
	if err := next(watched); err != nil {
		return err
	}
	return watched.discarded
}

func isBuiltIn(c echo.Context) bool {
	t := reflect.TypeOf(c)
	return t.Kind() == reflect.Pointer && t.Elem().PkgPath() == reflect.TypeFor[echo.Echo]().PkgPath()
}

type watchedContext struct {
	echo.Context
	discarded error
}

func (c *watchedContext) Error(err error) {
	if response := c.Response(); response.Committed && response.Status < http.StatusBadRequest {
		c.discarded = err
	}
	c.Context.Error(err)
}

func isStored(keys *idempotency.Keys, err error) bool {
	var httpErr *echo.HTTPError
	return errors.As(err, &httpErr) && httpErr.Code >= http.StatusBadRequest && keys.Stores(httpErr.Code)
}

// successStatus returns the 2xx status of an *echo.HTTPError in the chain of err, or zero. The default
// error handler also responds with the status of an internal error.
func successStatus(err error) int {
	var httpErr *echo.HTTPError
	for ; errors.As(err, &httpErr); err = httpErr.Internal {
		if httpErr.Code/100 == 2 {
			return httpErr.Code
		}
	}
	return 0
}

// writer ignores Flush, which makes echo panic if it is not supported.
type writer struct{ http.ResponseWriter }

func (writer) Flush()                        {}
func (w writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }

type contextKey struct{}

// Context returns the echo context of a request that [Middleware] is serving, or nil. It lets the
// functions of idempotency.Config, such as Tenant, read values that earlier middleware has set.
func Context(r *http.Request) echo.Context {
	c, _ := r.Context().Value(contextKey{}).(echo.Context)
	return c
}
