package frameworks

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	gingzip "github.com/gin-contrib/gzip"
	"github.com/gin-gonic/gin"
	chimiddleware "github.com/go-chi/chi/v5/middleware"
	"github.com/labstack/echo/v4"
	echomiddleware "github.com/labstack/echo/v4/middleware"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/idempotency/echokeys"
	"github.com/ackafter/ackafter/idempotency/ginkeys"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// outcome is one way for a handler of type H to end after it has made its change.
type outcome[H any] struct {
	handler H
	status  int    // zero means that the change must roll back, and the status must be an error
	body    string // of a committed response
}

// crossing runs requests through every order of some middleware. In each, the client must see a
// success exactly if the change was committed.
type crossing struct {
	*pgtest.DB
	t    *testing.T
	keys *idempotency.Keys
}

var errClosed = errors.New("the account is closed")

func newCrossing(t *testing.T) crossing {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `create table %s.payments (key text)`)
	keys, err := idempotency.New(db.Pool, idempotency.Config{
		Schema: db.Schema, Logger: slog.New(slog.DiscardHandler), DatabaseTimeout: time.Minute,
		Tenant: func(*http.Request) string { return "alice" },
		Commit: func(status int) bool { return status == http.StatusPaymentRequired },
	})
	require.NoError(t, err)
	return crossing{db, t, keys}
}

func (x crossing) pay(r *http.Request) {
	request := idempotency.FromContext(r.Context())
	_, err := request.Tx.Exec(r.Context(), x.SQL(`insert into %s.payments values ($1)`), request.Call.Key)
	assert.NoError(x.t, err)
}

// ignoreFailedStatement makes the commit impossible.
func ignoreFailedStatement(r *http.Request) {
	_, _ = idempotency.FromContext(r.Context()).Tx.Exec(r.Context(), "select 1/0")
}

// orders returns every permutation of names.
func orders(names ...string) (all [][]string) {
	if len(names) == 1 {
		return [][]string{names}
	}
	for i, first := range names {
		for _, rest := range orders(slices.Concat(names[:i], names[i+1:])...) {
			all = append(all, append([]string{first}, rest...))
		}
	}
	return all
}

func pick[M any](middleware map[string]M, order []string) (picked []M) {
	for _, name := range order {
		picked = append(picked, middleware[name])
	}
	return picked
}

// cross sends a request and its retry to the handler that build returns for each order and outcome.
// build returns nil to leave a combination out.
func cross[H any](x crossing, orders [][]string, outcomes map[string]outcome[H], build func(order []string, name string, h H) http.Handler) {
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	defer server.Close()
	for _, order := range orders {
		for _, name := range slices.Sorted(maps.Keys(outcomes)) {
			want := outcomes[name]
			handler := build(order, name, want.handler)
			if handler == nil {
				continue
			}
			key := strings.Join(order, "-") + "/" + name
			mux.Handle("/"+key, handler)
			for _, replayed := range []string{"", "true"} {
				response, body := x.post(server, key)
				if want.status == 0 {
					assert.GreaterOrEqual(x.t, response.StatusCode, 400, key)
					assert.Empty(x.t, response.Header.Get("Idempotent-Replayed"), key)
					continue
				}
				assert.Equal(x.t, fmt.Sprint(want.status, want.body), fmt.Sprint(response.StatusCode, strings.TrimSpace(body)), key)
				assert.Equal(x.t, replayed, response.Header.Get("Idempotent-Replayed"), key)
			}
			assert.Equal(x.t, min(want.status, 1), x.Int(x.t, `select count(*) from %s.payments where key = $1`, key), key)
		}
	}
}

// post accepts gzip, as Go's client does by default.
func (x crossing) post(server *httptest.Server, key string) (*http.Response, string) {
	r, err := http.NewRequestWithContext(x.t.Context(), http.MethodPost, server.URL+"/"+key, nil)
	require.NoError(x.t, err)
	r.Header.Set("Idempotency-Key", key)
	response, err := server.Client().Do(r)
	require.NoError(x.t, err, key)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode < 400 {
		assert.NoError(x.t, err, key)
	}
	return response, string(body)
}

// redirectedWriter sends the body of a response elsewhere.
type redirectedWriter struct {
	gin.ResponseWriter
	body io.Writer
}

func (w redirectedWriter) Write(p []byte) (int, error)       { return w.body.Write(p) }
func (w redirectedWriter) WriteString(s string) (int, error) { return io.WriteString(w.body, s) }

// alwaysGzip writes a gzip stream even if the handler has written nothing.
func alwaysGzip(c *gin.Context) {
	compressor, _ := gzip.NewWriterLevel(c.Writer, gzip.HuffmanOnly)
	defer compressor.Close()
	c.Header("Content-Encoding", "gzip")
	c.Writer = redirectedWriter{c.Writer, compressor}
	c.Next()
}

// buffering holds the response back, as middleware for ETags and timeouts does.
func buffering(c *gin.Context) {
	var body bytes.Buffer
	original := c.Writer
	c.Writer = redirectedWriter{original, &body}
	defer func() {
		c.Writer = original
		original.WriteHeader(original.Status())
		_, _ = original.Write(body.Bytes())
	}()
	c.Next()
}

func TestGinMiddlewareInEveryOrder(t *testing.T) {
	x := newCrossing(t)
	middleware := map[string]gin.HandlerFunc{
		"keys": ginkeys.Middleware(x.keys, "pay"), "recovery": gin.RecoveryWithWriter(nil), "logger": gin.LoggerWithWriter(io.Discard),
		"gzip": gingzip.Gzip(gingzip.BestSpeed), "alwaysGzip": alwaysGzip, "buffering": buffering,
	}
	outcomes := map[string]outcome[gin.HandlerFunc]{
		"created":          {func(c *gin.Context) { c.String(201, "paid") }, 201, "paid"},
		"no-content":       {func(c *gin.Context) { c.Status(204) }, 204, ""},
		"silent":           {func(*gin.Context) {}, 200, ""},
		"declined":         {func(c *gin.Context) { c.String(402, "no") }, 402, "no"},
		"logged-error":     {func(c *gin.Context) { _ = c.Error(errClosed); c.String(200, "paid") }, 200, "paid"},
		"accepted-error":   {func(c *gin.Context) { _ = c.Error(errClosed); c.AbortWithStatus(200) }, 200, ""},
		"not-found":        {handler: func(c *gin.Context) { c.String(404, "no") }},
		"error":            {handler: func(c *gin.Context) { _ = c.Error(errClosed) }},
		"status-and-error": {handler: func(c *gin.Context) { c.Status(201); _ = c.Error(errClosed); c.Abort() }},
		"late-failure":     {handler: func(c *gin.Context) { c.String(200, "paid"); c.String(500, "no") }},
		"failed-statement": {handler: func(c *gin.Context) { ignoreFailedStatement(c.Request); c.String(200, "paid") }},
		"panic":            {handler: func(*gin.Context) { panic(errClosed) }},
		"late-panic":       {handler: func(c *gin.Context) { c.String(200, "paid"); panic(errClosed) }},
	}
	all := slices.Concat(orders("keys", "recovery", "gzip", "logger"), orders("keys", "recovery", "alwaysGzip"), orders("keys", "recovery", "buffering"))
	cross(x, all, outcomes, func(order []string, _ string, h gin.HandlerFunc) http.Handler {
		router := gin.New()
		router.Use(pick(middleware, order)...)
		router.POST("/*any", func(c *gin.Context) { x.pay(c.Request) }, h)
		return router
	})
}

func TestEchoMiddlewareInEveryOrder(t *testing.T) {
	x := newCrossing(t)
	middleware := map[string]echo.MiddlewareFunc{
		"keys":    echokeys.Middleware(x.keys, "pay"),
		"recover": echomiddleware.RecoverWithConfig(echomiddleware.RecoverConfig{DisablePrintStack: true}),
		"gzip":    echomiddleware.GzipWithConfig(echomiddleware.GzipConfig{Level: gzip.BestSpeed}),
		"logger": echomiddleware.RequestLoggerWithConfig(echomiddleware.RequestLoggerConfig{
			HandleError: true, LogValuesFunc: func(echo.Context, echomiddleware.RequestLoggerValues) error { return nil },
		}),
		"timeout": echomiddleware.ContextTimeout(time.Minute),
		"dump":    echomiddleware.BodyDump(func(echo.Context, []byte, []byte) {}),
	}
	outcomes := map[string]outcome[echo.HandlerFunc]{
		"created":          {func(c echo.Context) error { return c.String(201, "paid") }, 201, "paid"},
		"no-content":       {func(c echo.Context) error { return c.NoContent(204) }, 204, ""},
		"silent":           {func(echo.Context) error { return nil }, 200, ""},
		"declined":         {func(echo.Context) error { return echo.NewHTTPError(402, "no") }, 402, `{"message":"no"}`},
		"not-found":        {handler: func(c echo.Context) error { return c.String(404, "no") }},
		"error":            {handler: func(echo.Context) error { return errClosed }},
		"late-error":       {handler: func(c echo.Context) error { _ = c.String(200, "paid"); return errClosed }},
		"late-failure":     {handler: func(c echo.Context) error { _ = c.String(200, "paid"); return c.JSON(500, "no") }},
		"failed-statement": {handler: func(c echo.Context) error { ignoreFailedStatement(c.Request()); return c.String(200, "paid") }},
		"panic":            {handler: func(echo.Context) error { panic(errClosed) }},
		"late-panic":       {handler: func(c echo.Context) error { _ = c.String(200, "paid"); panic(errClosed) }},
	}
	all := slices.Concat(orders("keys", "recover", "gzip", "logger"), orders("keys", "recover", "timeout"), orders("keys", "recover", "dump"))
	cross(x, all, outcomes, func(order []string, _ string, h echo.HandlerFunc) http.Handler {
		router := echo.New()
		router.Logger.SetOutput(io.Discard)
		router.Use(pick(middleware, order)...)
		router.POST("/*", func(c echo.Context) error {
			x.pay(c.Request())
			return h(c)
		})
		return router
	})
}

// quietLog keeps chi's Recoverer from printing stacks.
type quietLog struct{ chimiddleware.LogEntry }

func (quietLog) Panic(any, []byte) {}

func TestHTTPMiddlewareInEveryOrder(t *testing.T) {
	x := newCrossing(t)
	middleware := map[string]func(http.Handler) http.Handler{
		"keys": x.keys.Middleware("pay"),
		"recover": func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				chimiddleware.Recoverer(next).ServeHTTP(w, chimiddleware.WithLogEntry(r, quietLog{}))
			})
		},
		"compress": chimiddleware.Compress(gzip.BestSpeed),
		"logger":   chimiddleware.RequestLogger(&chimiddleware.DefaultLogFormatter{Logger: log.New(io.Discard, "", 0)}),
		"timeout":  func(next http.Handler) http.Handler { return http.TimeoutHandler(next, time.Minute, "") },
	}
	respond := func(w http.ResponseWriter, status int, body string) {
		w.Header().Set("Content-Type", "text/plain")
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
	outcomes := map[string]outcome[http.HandlerFunc]{
		"created":          {func(w http.ResponseWriter, _ *http.Request) { respond(w, 201, "paid") }, 201, "paid"},
		"no-content":       {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(204) }, 204, ""},
		"declined":         {func(w http.ResponseWriter, _ *http.Request) { respond(w, 402, "no") }, 402, "no"},
		"not-found":        {handler: http.NotFound},
		"failed-statement": {handler: func(w http.ResponseWriter, r *http.Request) { ignoreFailedStatement(r); respond(w, 200, "paid") }},
		"panic":            {handler: func(http.ResponseWriter, *http.Request) { panic(errClosed) }},
		"late-failure":     {handler: func(w http.ResponseWriter, _ *http.Request) { respond(w, 200, "paid"); respond(w, 500, "no") }},
		"late-panic":       {handler: func(w http.ResponseWriter, _ *http.Request) { respond(w, 200, "paid"); panic(errClosed) }},
	}
	all := slices.Concat(orders("keys", "recover", "compress", "logger"), orders("keys", "recover", "timeout"))
	cross(x, all, outcomes, func(order []string, name string, h http.HandlerFunc) http.Handler {
		// These two writers pass on only the first status, so nothing outside of them can see a second.
		// docs/requests.md says to put them outside of the keys.
		filter := max(slices.Index(order, "logger"), slices.Index(order, "timeout"))
		hidden := name == "late-failure" || (name == "late-panic" && slices.Index(order, "recover") > filter)
		if hidden && filter > slices.Index(order, "keys") {
			return nil
		}
		var handler http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			x.pay(r)
			h(w, r)
		})
		for _, wrap := range slices.Backward(pick(middleware, order)) {
			handler = wrap(handler)
		}
		return handler
	})
}
